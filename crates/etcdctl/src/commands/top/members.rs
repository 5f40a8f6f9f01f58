//! The tables of members and of requests, from each member's status and metrics.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use etcd_cli::size;
use etcd_proto::etcdserverpb::{MemberListRequest, StatusRequest, StatusResponse};
use futures_util::future::join_all;

use super::histogram::{Histogram, Window};
use super::layout::table;
use crate::Result;
use crate::client::Client;
use crate::client::config::Config;
use crate::client::metrics::{Metrics, label};
use crate::client::metrics_urls::MetricsUrls;

const REQUESTS: &str = "etcd_server_request_duration_seconds_bucket";
const FSYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_bucket";
const COLUMNS: [&str; 9] =
    ["member", "role", "revision", "db size", "memory", "watchers", "calls/s", "p99", "fsync p99"];

/// The members by id.
#[derive(Default)]
pub(super) struct Members(BTreeMap<u64, Member>);

#[derive(Default)]
struct Member {
    name: String,
    urls: Vec<String>,
    client: Option<Client>,
    status: Option<StatusResponse>,
    previous: Option<(Instant, Metrics)>,
    latest: Option<(Instant, Metrics)>,
    /// Why the status or the latest metrics are missing.
    error: Option<String>,
}

impl Members {
    /// The request needs no quorum.
    pub(super) async fn update_list(&mut self, client: &Client) -> Result {
        let list = client.timed().call(MemberListRequest { linearizable: false }).await?.members;
        self.0.retain(|&id, known| {
            list.iter().any(|member| member.id == id && member.client_urls == known.urls)
        });
        for member in list {
            let name =
                if member.name.is_empty() { format!("{:x}", member.id) } else { member.name };
            self.0.entry(member.id).or_insert(Member {
                name,
                urls: member.client_urls,
                ..Member::default()
            });
        }
        Ok(())
    }

    pub(super) async fn sample(&mut self, config: &Config, metrics_urls: &MetricsUrls) {
        join_all(self.0.values_mut().map(async |member| {
            member.error =
                member.sample(config, metrics_urls).await.err().map(|failure| failure.message);
        }))
        .await;
    }

    /// The members, their errors and alarms, and the slowest `rows` types of requests.
    pub(super) fn render(&self, rows: usize) -> String {
        let mut members: Vec<_> = self.0.values().map(Member::row).collect();
        members.sort();
        let mut text = table(&COLUMNS, &members);
        let mut by_type = BTreeMap::<String, Histogram>::new();
        for member in self.0.values() {
            for error in member.status.iter().flat_map(|status| &status.errors).chain(&member.error)
            {
                text += &format!("{}: {error}\n", member.name);
            }
            for (labels, rate) in member.window().iter().flat_map(|window| window.rates(REQUESTS)) {
                by_type
                    .entry(label(labels, "type").unwrap_or_default().to_owned())
                    .or_default()
                    .add(labels, rate);
            }
        }
        let mut types: Vec<_> =
            by_type.into_iter().filter(|(_, latencies)| latencies.rate() > 0.0).collect();
        types.sort_by_key(|(_, latencies)| Reverse(latencies.bound(1.0)));
        let requests = types.into_iter().take(rows).map(|(name, latencies)| {
            let [median, p99, max] = [0.5, 0.99, 1.0].map(|quantile| latencies.display(quantile));
            vec![name, format!("{:.1}", latencies.rate()), median, p99, max]
        });
        text + &table(
            &["slowest requests", "per second", "p50", "p99", "max"],
            &requests.collect::<Vec<_>>(),
        )
    }
}

impl Member {
    async fn sample(&mut self, config: &Config, metrics_urls: &MetricsUrls) -> Result {
        (self.status, self.previous) = (None, self.latest.take());
        let client = match &self.client {
            Some(client) => client,
            None => self.client.insert(
                Client::connect(Config { endpoints: self.urls.clone(), ..config.clone() }).await?,
            ),
        };
        self.status = Some(client.timed().call(StatusRequest {}).await?);
        let metrics = Metrics::fetch(config, &metrics_urls.of(&self.name, &self.urls[0])).await?;
        self.latest = Some((Instant::now(), metrics));
        Ok(())
    }

    fn window(&self) -> Option<Window<'_>> {
        let ((start, before), (end, after)) = (self.previous.as_ref()?, self.latest.as_ref()?);
        Some(Window { before, after, seconds: (*end - *start).as_secs_f64() })
    }

    fn row(&self) -> Vec<String> {
        let mut row = vec![self.name.clone()];
        if let Some(status) = &self.status {
            let header = status.header.unwrap_or_default();
            let role = if status.leader == header.member_id {
                "leader"
            } else if status.is_learner {
                "learner"
            } else {
                "follower"
            };
            row.extend([
                role.to_owned(),
                header.revision.to_string(),
                size(status.db_size.unsigned_abs()),
            ]);
        }
        if let Some(window) = self.window() {
            let gauge = |name| window.after.total(name).unwrap_or_default() as u64;
            let calls: f64 = window.rates("grpc_server_started_total").map(|(_, rate)| rate).sum();
            row.extend([
                size(gauge("process_resident_memory_bytes")),
                gauge("etcd_debugging_mvcc_watcher_total").to_string(),
                format!("{calls:.0}"),
                window.histogram(REQUESTS).display(0.99),
                window.histogram(FSYNCS).display(0.99),
            ]);
        }
        row.resize(COLUMNS.len(), "-".to_owned());
        row
    }
}
