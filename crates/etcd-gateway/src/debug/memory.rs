//! `/debug/memory`: the budget, who holds it, and the most expensive clients and requests.

use std::fmt::{self, Write as _};

use axum::extract::{Request, State};
use axum::response::Response;
use etcd_budget::{Budget, Cost, Pool};
use http::StatusCode;

use crate::access::NAMES_HIDDEN;
use crate::http_methods::text;
use crate::{Access, AppState};

/// The rows of each table.
const ROWS: usize = 10;

pub(crate) async fn page(
    access: Access,
    State(state): State<AppState>,
    request: Request,
) -> Response {
    let shows_names = access.may_see_names(&state.views, &request).await;
    let (mut page, budget) = (String::new(), state.views.budget());
    write_pools(&mut page, budget).expect("a string takes all text");
    if shows_names {
        write_clients(&mut page, budget).expect("a string takes all text");
    } else {
        page.extend(["\n", NAMES_HIDDEN]);
    }
    text(StatusCode::OK, page)
}

fn write_pools(page: &mut String, budget: &Budget) -> fmt::Result {
    let (limit, baseline) = (budget.options().memory_bytes >> 10, budget.baseline() >> 10);
    writeln!(page, "limit {limit} KiB, baseline {baseline} KiB\n")?;
    writeln!(page, "    used KiB  capacity KiB  waiting  pool")?;
    for &pool in Pool::ALL {
        let (used, capacity) = (budget.used(pool) >> 10, budget.capacity(pool) >> 10);
        writeln!(page, "{used:12}  {capacity:12}  {:7}  {}", budget.waiting(pool), pool.name())?;
    }
    Ok(())
}

fn write_clients(page: &mut String, budget: &Budget) -> fmt::Result {
    writeln!(page, "\n         KiB              pool  held or awaited by the user or host")?;
    for &pool in Pool::ALL {
        for (tenant, bytes) in budget.tenants(pool, ROWS) {
            writeln!(page, "{:12}  {:>16}  {tenant}", bytes >> 10, pool.name())?;
        }
    }
    writeln!(page, "\n         KiB              pool  held or awaited by the connection")?;
    // All connections have the same size.
    for &pool in Pool::ALL.iter().filter(|pool| !matches!(pool, Pool::Connections | Pool::Peers)) {
        for (client, bytes) in budget.holders(pool, ROWS) {
            writeln!(page, "{:12}  {:>16}  {client}", bytes >> 10, pool.name())?;
        }
    }
    writeln!(page, "\nThe tables below sample small requests. `etcdctl clients` counts all.")?;
    for (title, rows) in budget.usage().top(ROWS) {
        writeln!(
            page,
            "\n         KiB      requests  {title} of the last five minutes, estimated"
        )?;
        for (name, Cost { requests, bytes }) in rows {
            let name = if name.is_empty() { "(none)" } else { &name };
            writeln!(page, "{:12}  {requests:12}  {name}", bytes >> 10)?;
        }
    }
    Ok(())
}
