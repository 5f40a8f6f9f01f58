//! The metrics of clients' requests that are etcd's own, not its gRPC library's.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use etcd_apply::{Kind, Outcome};
use etcd_grpc::deadline::Deadline;
use etcd_grpc::methods::RpcType;
use etcd_metrics::families::Families;
use etcd_metrics::{Buckets, Counter, Histogram, Histograms};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Error;

/// The buckets of all durations here, as in etcd.
const SCALE: Buckets = Buckets::seconds(0.001, 14);
/// The maximum number of client versions with counters of their own. Any further one counts as
/// unknown.
const MAX_VERSIONS: usize = 32;
/// The label of clients without a version.
const UNKNOWN: &str = "unknown";

/// The label `type` of a request's duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestType {
    Command(Kind),
    Range,
    ReadonlyTxn,
}

/// Calls with a stream of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientStream {
    Watch,
    KeepAlive,
}

#[derive(Debug)]
pub(crate) struct RequestMetrics {
    /// Calls of clients without a version: unary ones and streams.
    unversioned: [Counter; 2],
    /// Calls of clients with a version, by version: unary ones and streams.
    versions: [OnceLock<(Box<str>, [Counter; 2])>; MAX_VERSIONS],
    /// Streams whose next request could not be received, by [`ClientStream`].
    failed_streams: [Counter; 2],
    /// Durations of requests: two histograms for each type, of failed and of successful ones.
    durations: Histograms,
    /// The time to build watch responses: those with events, the same time per event, responses to
    /// requests, and progress notifications.
    pub(crate) watch_events: Histogram,
    pub(crate) watch_single_events: Histogram,
    pub(crate) watch_control: Histogram,
    pub(crate) watch_progress: Histogram,
    /// Expired leases that this member has revoked.
    pub(crate) leases_expired: Counter,
    /// Learners that this member has promoted.
    pub(crate) learners_promoted: Counter,
    /// Failed promotions of learners, by reason.
    failed_promotions: Mutex<BTreeMap<String, u64>>,
}

impl Default for RequestMetrics {
    fn default() -> RequestMetrics {
        RequestMetrics {
            unversioned: Default::default(),
            versions: std::array::from_fn(|_| OnceLock::new()),
            failed_streams: Default::default(),
            durations: Histograms::new(SCALE, (Kind::ALL.len() + 1) * 2),
            watch_events: Histogram::new(SCALE),
            watch_single_events: Histogram::new(SCALE),
            watch_control: Histogram::new(SCALE),
            watch_progress: Histogram::new(SCALE),
            leases_expired: Counter::new(),
            learners_promoted: Counter::new(),
            failed_promotions: Mutex::default(),
        }
    }
}

impl RequestType {
    fn index(self) -> usize {
        match self {
            RequestType::Command(kind) => kind as usize,
            RequestType::Range => Kind::Range as usize,
            RequestType::ReadonlyTxn => Kind::ALL.len(),
        }
    }

    /// The label's value for an index.
    fn label(index: usize) -> &'static str {
        match Kind::ALL.get(index) {
            None => "ReadonlyTxn",
            Some(Kind::Unknown) => "Unknown",
            Some(kind) => kind.name(),
        }
    }
}

impl RequestMetrics {
    /// Counts a call by the version of the API that the client names.
    pub(crate) fn count_client_request(&self, rpc_type: RpcType, version: Option<&str>) {
        let index = usize::from(rpc_type != RpcType::Unary);
        let version = version.filter(|version| *version != UNKNOWN);
        let Some(version) = version else { return self.unversioned[index].increment() };
        for slot in &self.versions {
            let (known, counts) = slot.get_or_init(|| (version.into(), Default::default()));
            if &**known == version {
                return counts[index].increment();
            }
        }
        self.unversioned[index].increment();
    }

    /// Counts a failed promotion. The map stays small, because there are few reasons.
    pub(crate) fn count_failed_promotion(&self, reason: String) {
        *self.failed_promotions.lock().entry(reason).or_default() += 1;
    }

    /// Counts a stream that failed without its client having ended it.
    pub(crate) fn count_failed_stream(&self, stream: ClientStream) {
        self.failed_streams[stream as usize].increment();
    }

    /// Adds the duration of a request to the histogram of its type.
    pub(crate) fn observe(&self, request: RequestType, outcome: Outcome, duration: Duration) {
        let index = request.index() * 2 + usize::from(outcome == Outcome::Done);
        self.durations.at(index).record_duration(duration);
    }

    pub(super) fn collect(&self, families: &mut Families) {
        self.collect_requests(families);
        self.collect_watches(families);
        families.counter(
            "etcd_debugging_server_lease_expired_total",
            "Expired leases that this member has revoked.",
            &self.leases_expired,
        );
        families.counter(
            "etcd_server_learner_promote_successes",
            "Learners that this member has promoted.",
            &self.learners_promoted,
        );
        let failed = self.failed_promotions.lock();
        families.counters(
            "etcd_server_learner_promote_failures",
            "Learners that this member could not promote.",
            failed.iter().map(|(reason, count)| (vec![("Reason", &**reason)], *count)),
        );
    }

    fn collect_requests(&self, families: &mut Families) {
        let versions = self.versions.iter().filter_map(|slot| slot.get());
        let versions = versions.map(|(version, counts)| (&**version, counts));
        let calls = versions.chain([(UNKNOWN, &self.unversioned)]).flat_map(|(version, counts)| {
            let types = ["unary", "stream"].into_iter().zip(counts);
            types.map(move |(rpc_type, count)| {
                (vec![("client_api_version", version), ("type", rpc_type)], count.get())
            })
        });
        families.counters(
            "etcd_server_client_requests_total",
            "Calls of clients, by the version of their API.",
            calls.filter(|(_, count)| *count > 0),
        );
        let failed = ["watch", "lease-keepalive"].into_iter().zip(&self.failed_streams);
        let failed =
            failed.map(|(api, count)| (vec![("API", api), ("Type", "receive")], count.get()));
        families.counters(
            "etcd_network_server_stream_failures_total",
            "Streams of clients that failed.",
            failed.filter(|(_, count)| *count > 0),
        );
        let durations = self.durations.distributions().map(|(index, distribution)| {
            let success = if index % 2 == 1 { "true" } else { "false" };
            (vec![("success", success), ("type", RequestType::label(index / 2))], distribution)
        });
        families.histograms(
            "etcd_server_request_duration_seconds",
            "Duration of requests until the response is ready.",
            durations,
        );
    }

    fn collect_watches(&self, families: &mut Families) {
        let histograms = [
            ("control_stream_duration_seconds", "to a request", &self.watch_control),
            ("progress_duration_seconds", "with progress notifications", &self.watch_progress),
            ("watch_stream_duration_seconds", "with events", &self.watch_events),
            (
                "watch_stream_duration_per_event_seconds",
                "with events, per event",
                &self.watch_single_events,
            ),
        ];
        for (name, response, histogram) in histograms {
            let help = format!("Duration until a watch stream has made a response {response}.");
            let name = format!("etcd_debugging_server_watch_send_loop_{name}");
            families.histogram(&name, &help, histogram);
        }
    }

    /// Records the duration of a read: until the time in its result, or until now if it failed.
    pub(crate) fn observe_read<T>(
        &self,
        request: RequestType,
        deadline: Deadline,
        read: &Result<(T, Instant), Error>,
    ) {
        let (outcome, ended) = match read {
            Ok((_, ended)) => (Outcome::Done, *ended),
            Err(_) => (Outcome::Refused, Instant::now()),
        };
        let duration = ended.saturating_duration_since(deadline.started);
        self.observe(request, outcome, duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_by_version_up_to_a_number_of_versions() {
        let metrics = RequestMetrics::default();
        metrics.count_client_request(RpcType::Unary, Some("3.7"));
        metrics.count_client_request(RpcType::ServerStream, Some("3.7"));
        metrics.count_client_request(RpcType::Unary, Some("3.7"));
        for number in 1..MAX_VERSIONS + 10 {
            metrics.count_client_request(RpcType::Unary, Some(&number.to_string()));
        }
        metrics.count_client_request(RpcType::Unary, None);
        let (version, counts) = metrics.versions[0].get().expect("the first");
        assert_eq!((&**version, counts[0].get(), counts[1].get()), ("3.7", 2, 1));
        assert_eq!(metrics.unversioned[0].get(), 11, "ten versions too many, and one call without");
    }

    #[test]
    fn a_version_named_unknown_gets_no_second_series() {
        let metrics = RequestMetrics::default();
        metrics.count_client_request(RpcType::Unary, Some(UNKNOWN));
        assert!(metrics.versions[0].get().is_none() && metrics.unversioned[0].get() == 1);
    }
}
