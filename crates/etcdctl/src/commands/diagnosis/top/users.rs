//! The table of the busiest users, from the counts of each member.

use std::collections::BTreeMap;
use std::time::Instant;

use etcd_cli::size;
use etcd_client_core::Client;
use etcd_console::output::word;
use etcd_proto::clientspb::{self, ClientListRequest};
use serde_json::{Value, json};

use super::layout::Layout;

type Counts = BTreeMap<String, clientspb::Client>;

/// The last two counts of one member.
#[derive(Default)]
pub(super) struct UserCounts {
    previous: Option<(Instant, Counts)>,
    latest: Option<(Instant, Counts)>,
    /// Whether the member has refused this user the list. Asking again would fill its audit log.
    is_denied: bool,
}

impl UserCounts {
    /// Forgets the older count.
    pub(super) fn advance(&mut self) {
        self.previous = self.latest.take();
    }

    pub(super) async fn sample(&mut self, client: &Client) {
        if self.is_denied {
            return;
        }
        match client.call(ClientListRequest { by_user: true }).await {
            Ok(list) => {
                let counts = list.clients.into_iter().map(|it| (it.user.clone(), it));
                self.latest = Some((Instant::now(), counts.collect()));
            }
            Err(error) => self.is_denied = error.is("permission denied"),
        }
    }
}

/// What a user does on all members.
#[derive(Default)]
struct Load {
    calls_per_second: f64,
    bytes_per_second: f64,
    watchers: u64,
}

/// The busiest users, the busiest first; `None` if no member tells.
pub(super) struct Users(Option<Vec<(String, Load)>>);

impl Users {
    pub(super) fn busiest<'m>(members: impl Iterator<Item = &'m UserCounts>, rows: usize) -> Users {
        let mut loads: Option<BTreeMap<String, Load>> = None;
        let windows = members.filter_map(|it| it.previous.as_ref().zip(it.latest.as_ref()));
        for ((start, before), (end, after)) in windows {
            let (loads, seconds) = (loads.get_or_insert_default(), (*end - *start).as_secs_f64());
            for (user, now) in after {
                // The counts of a member that has restarted are lower.
                let rate = |count: fn(&clientspb::Client) -> u64| {
                    count(now).saturating_sub(before.get(user).map_or(0, count)) as f64 / seconds
                };
                let load = loads.entry(user.clone()).or_default();
                load.calls_per_second += rate(|it| it.requests);
                load.bytes_per_second += rate(|it| it.received_bytes + it.sent_bytes);
                load.watchers += now.watchers;
            }
        }
        Users(loads.map(|loads| {
            let mut loads = Vec::from_iter(loads);
            loads.retain(|(_, load)| load.weight() > 0.0 || load.watchers > 0);
            loads.sort_by(|(_, one), (_, other)| other.weight().total_cmp(&one.weight()));
            loads.truncate(rows);
            loads
        }))
    }

    pub(super) fn render(&self, layout: Layout) -> String {
        let Some(loads) = &self.0 else { return String::new() };
        let row = |(user, load): &(String, Load)| {
            vec![
                if user.is_empty() { "(no name)".to_owned() } else { word(user) },
                format!("{:.1}", load.calls_per_second),
                size(load.bytes_per_second as u64),
                load.watchers.to_string(),
            ]
        };
        let rows = Vec::from_iter(loads.iter().map(row));
        layout.table(&["busiest users", "calls/s", "bytes/s", "watchers"], &rows)
    }

    pub(super) fn json(&self) -> Value {
        let row = |(user, load): &(String, Load)| {
            json!({
                "user": user,
                "callsPerSecond": load.calls_per_second,
                "bytesPerSecond": load.bytes_per_second,
                "watchers": load.watchers,
            })
        };
        self.0.as_ref().map_or(Value::Null, |loads| loads.iter().map(row).collect())
    }
}

impl Load {
    /// A call costs a member about as much as a KiB.
    fn weight(&self) -> f64 {
        self.calls_per_second + self.bytes_per_second / 1024.0
    }
}
