//! The tables of members and of requests, from each member's status and metrics.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::slice;
use std::time::{Duration, Instant};

use etcd_cli::{Failure, printable, size};
use etcd_client_core::Client;
use etcd_client_core::config::Config;
use etcd_client_core::member_urls::without_shared;
use etcd_client_core::metrics::{Metrics, label};
use etcd_client_core::metrics_urls::MetricsUrls;
use etcd_console::Result;
use etcd_proto::etcdserverpb::{self as pb, MemberListRequest, StatusRequest, StatusResponse};
use futures_util::future::{join_all, select_ok};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::histogram::{Histogram, Window};
use super::layout::Layout;
use super::users::{UserCounts, Users};

const REQUESTS: &str = "etcd_server_request_duration_seconds_bucket";
const FSYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_bucket";
const MEMORY: &str = "process_resident_memory_bytes";
const WATCHERS: &str = "etcd_debugging_mvcc_watcher_total";
const COLUMNS: [&str; 9] =
    ["member", "role", "revision", "db size", "memory", "watchers", "calls/s", "p99", "fsync p99"];

#[derive(Default)]
pub(super) struct Members {
    by_id: BTreeMap<u64, Member>,
    /// A client of each endpoint of the command, and the member that has answered there.
    endpoints: Vec<(Client, Option<u64>)>,
}

#[derive(Default)]
struct Member {
    name: String,
    urls: Vec<String>,
    /// A client of `urls`.
    client: Option<Client>,
    status: Option<StatusResponse>,
    previous: Option<(Instant, Metrics)>,
    latest: Option<(Instant, Metrics)>,
    users: UserCounts,
    /// Why the status or the latest metrics are missing.
    error: Option<String>,
}

/// The request needs no quorum.
async fn list(client: &Client) -> Result<Vec<pb::Member>> {
    let list = client.timed().call(MemberListRequest { linearizable: false }).await?;
    Ok(without_shared(list.members))
}

impl Members {
    /// Lists the members, and finds them at the endpoints: their advertised URLs may be of no use from here.
    pub(super) async fn find(client: &Client) -> Result<Members> {
        let endpoints = client.config.endpoints.iter().map(async |url| {
            let client = client.at(slice::from_ref(url)).ok()?;
            let status = client.timed().call(StatusRequest {}).await.ok();
            Some((client, status.and_then(|status| Some(status.header?.member_id))))
        });
        let (listed, endpoints) = tokio::join!(list(client), join_all(endpoints));
        let endpoints = endpoints.into_iter().flatten().collect();
        let mut members = Members { endpoints, ..Members::default() };
        members.set_list(client, listed?);
        Ok(members)
    }

    fn set_list(&mut self, client: &Client, list: Vec<pb::Member>) {
        self.by_id.retain(|&id, known| {
            list.iter().any(|member| member.id == id && member.client_urls == known.urls)
        });
        for pb::Member { id, name, client_urls: urls, .. } in list {
            let name = if name.is_empty() { format!("{id:x}") } else { name };
            let new = || Member { name, client: client.at(&urls).ok(), urls, ..Member::default() };
            self.by_id.entry(id).or_insert_with(new);
        }
    }

    /// Looks at all members. One that has failed last time gets only `interval`, so that it delays no update.
    pub(super) async fn sample(
        &mut self,
        client: &Client,
        metrics_urls: &MetricsUrls,
        interval: Duration,
    ) {
        let (config, endpoints) = (&*client.config, &self.endpoints);
        let samples = self.by_id.iter_mut().map(async |(&id, member)| {
            let has_failed = member.error.is_some() && member.status.is_none();
            let limit =
                config.command_timeout.min(if has_failed { interval } else { Duration::MAX });
            // An endpoint that was silent at the start may be any member.
            let own = endpoints.iter().filter(|(_, found)| found.is_none_or(|found| found == id));
            let clients = member.client.iter().chain(own.map(|(client, _)| client));
            let clients: Vec<_> = clients.map(|client| client.within(limit)).collect();
            let sampled = member.sample(id, &clients, config, metrics_urls).await;
            member.error = sampled.err().map(|failure| failure.message);
        });
        // While the list is unavailable, the known members show what is wrong.
        if let (Ok(Ok(listed)), _) =
            tokio::join!(timeout(interval, list(client)), join_all(samples))
        {
            self.set_list(client, listed);
        }
    }

    /// The members, their errors and alarms, and the slowest types of requests.
    pub(super) fn render(&self, layout: Layout) -> String {
        let mut members: Vec<_> = self.by_id.values().map(Member::row).collect();
        members.sort();
        let mut text = layout.table(&COLUMNS, &members);
        for member in self.by_id.values() {
            for error in member.errors() {
                text += &format!("{}: {}\n", printable(&member.name), printable(error));
            }
        }
        let requests = self.slowest(layout.rows).into_iter().map(|(name, latencies)| {
            let [median, p99, max] = [0.5, 0.99, 1.0].map(|quantile| latencies.display(quantile));
            vec![name, format!("{:.1}", latencies.rate()), median, p99, max]
        });
        text + &layout.table(
            &["slowest requests", "per second", "p50", "p99", "max"],
            &requests.collect::<Vec<_>>(),
        )
    }

    pub(super) fn users(&self, rows: usize) -> Users {
        Users::busiest(self.by_id.values().map(|member| &member.users), rows)
    }

    /// The same as [`Members::render`], with exact numbers.
    pub(super) fn json(&self, rows: usize) -> Value {
        let requests = self.slowest(rows).into_iter().map(|(name, latencies)| {
            json!({
                "type": name,
                "perSecond": latencies.rate(),
                "p50Seconds": latencies.seconds(0.5),
                "p99Seconds": latencies.seconds(0.99),
                "maxSeconds": latencies.seconds(1.0),
            })
        });
        let members = self.by_id.iter().map(|(&id, member)| member.json(id));
        json!({"members": Value::from_iter(members), "slowestRequests": Value::from_iter(requests)})
    }

    fn slowest(&self, rows: usize) -> Vec<(String, Histogram)> {
        let mut by_type = BTreeMap::<String, Histogram>::new();
        for window in self.by_id.values().filter_map(Member::window) {
            for (labels, rate) in window.rates(REQUESTS) {
                let name = label(labels, "type").unwrap_or_default().to_owned();
                by_type.entry(name).or_default().add(labels, rate);
            }
        }
        let mut types: Vec<_> =
            by_type.into_iter().filter(|(_, latencies)| latencies.rate() > 0.0).collect();
        types.sort_by_key(|(_, latencies)| Reverse(latencies.bound(1.0)));
        types.truncate(rows);
        types
    }
}

impl Member {
    /// Asks the first of `clients` at which this member answers.
    async fn sample(
        &mut self,
        id: u64,
        clients: &[Client],
        config: &Config,
        metrics_urls: &MetricsUrls,
    ) -> Result {
        (self.status, self.previous) = (None, self.latest.take());
        self.users.advance();
        let check = |found: Option<u64>| match found.filter(|found| *found != id) {
            Some(other) => Err(Failure::error(format!("member {other:x} answers at its URL"))),
            None => Ok(()),
        };
        if clients.is_empty() {
            return Err(Failure::error("it has no client URL"));
        }
        let statuses = clients.iter().map(|client| {
            Box::pin(async move {
                let status = client.call(StatusRequest {}).await?;
                check(status.header.map(|it| it.member_id)).map(|()| (status, client))
            })
        });
        let ((status, client), _) = select_ok(statuses).await?;
        self.status = Some(status);
        self.users.sample(client).await;
        let url = metrics_urls.of(&self.name, &client.config.endpoints[0]);
        let metrics = Metrics::fetch(config, &url).await?;
        check(metrics.member_id())?;
        self.latest = Some((Instant::now(), metrics));
        Ok(())
    }

    fn window(&self) -> Option<Window<'_>> {
        let ((start, before), (end, after)) = (self.previous.as_ref()?, self.latest.as_ref()?);
        Some(Window { before, after, seconds: (*end - *start).as_secs_f64() })
    }

    fn errors(&self) -> impl Iterator<Item = &String> {
        self.status.iter().flat_map(|status| &status.errors).chain(&self.error)
    }

    fn row(&self) -> Vec<String> {
        let mut row = vec![printable(&self.name)];
        if let Some(status) = &self.status {
            row.extend([
                role(status).to_owned(),
                status.header.unwrap_or_default().revision.to_string(),
                size(status.db_size.unsigned_abs()),
            ]);
        }
        if let Some(window) = self.window() {
            row.extend([
                size(gauge(&window, MEMORY)),
                gauge(&window, WATCHERS).to_string(),
                format!("{:.0}", calls_per_second(&window)),
                window.histogram(REQUESTS).display(0.99),
                window.histogram(FSYNCS).display(0.99),
            ]);
        }
        row.resize(COLUMNS.len(), "-".to_owned());
        row
    }

    fn json(&self, id: u64) -> Value {
        let status = self.status.as_ref();
        let window = self.window();
        let window = window.as_ref();
        json!({
            "name": self.name,
            "id": format!("{id:x}"),
            "role": status.map(role),
            "revision": status.and_then(|it| Some(it.header?.revision)),
            "dbBytes": status.map(|it| it.db_size),
            "memoryBytes": window.map(|it| gauge(it, MEMORY)),
            "watchers": window.map(|it| gauge(it, WATCHERS)),
            "callsPerSecond": window.map(calls_per_second),
            "p99Seconds": window.and_then(|it| it.histogram(REQUESTS).seconds(0.99)),
            "fsyncP99Seconds": window.and_then(|it| it.histogram(FSYNCS).seconds(0.99)),
            "errors": Vec::from_iter(self.errors()),
        })
    }
}

fn role(status: &StatusResponse) -> &'static str {
    if status.leader == status.header.unwrap_or_default().member_id {
        "leader"
    } else if status.is_learner {
        "learner"
    } else {
        "follower"
    }
}

fn gauge(window: &Window<'_>, name: &str) -> u64 {
    window.after.total(name).unwrap_or_default() as u64
}

fn calls_per_second(window: &Window<'_>) -> f64 {
    window.rates("grpc_server_started_total").map(|(_, rate)| rate).sum()
}
