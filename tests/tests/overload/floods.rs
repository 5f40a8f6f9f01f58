//! Floods of every kind, beside a client that makes small puts, gets and lease renewals.
//!
//! `ETCD_TEST_MEMORY_MIB` selects the full form, which needs an optimized server and also checks times.

use super::calls::{Call, EVERYTHING_JSON, REFUSAL, connect, everything, fill, put, txn, used};
use super::raw_floods::RawFlood;
use super::small_requests::SmallRequests;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::leasepb::{LeaseInternalRequest, RenewAllRequest};
use etcd_proto::raftpb::transfer_message::Step;
use etcd_proto::raftpb::{FileData, TransferMessage};
use etcd_tests::process::server_is_ours;
use etcd_tests::stalled_clients::watch_from;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Member, Scrape, Signal, random};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use hyper::body::Incoming;
use pb::request_op::Request as Op;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tonic::Code;

const ALL: usize = usize::MAX;
const RENEW_ALL: &str = "/leasepb.Leader/RenewAll";
const STREAM_WATCHERS: usize = 1000;

struct Floods {
    cluster: Cluster,
    leader: usize,
    runtime: Runtime,
    limit_mib: usize,
    is_full: bool,
}

#[test]
fn a_flooded_member_stays_within_its_limit_and_serves_others() {
    if !server_is_ours() {
        return;
    }
    let floods = Floods::start();
    let client = floods.member().client();
    let (keys, value_bytes) = floods.size((800, 20_000), (100_000, 1000));
    fill(&client, keys, value_bytes);
    let term = client.status().expect("a status").raft_term;
    floods.reads(keys * value_bytes);
    floods.writes();
    floods.writes_beside_a_paused_follower();
    floods.lease_keys_for_peers();
    floods.renewals_from_peers();
    floods.snapshots_from_peers();
    floods.raw_floods();
    floods.watchers();
    floods.idle_clients();
    assert_eq!(
        floods.member().client().status().expect("a status").raft_term,
        term,
        "the leader has stayed"
    );
    for pool in [
        "lists",
        "responses",
        "requests",
        "proposals",
        "history",
        "watchers",
        "hashes",
        "snapshots",
        "unread-requests",
        "replication",
        "json",
    ] {
        for member in &floods.cluster.members {
            eventually(pool, || (used(member, pool) == 0.0).then_some(()));
        }
    }
}

impl Floods {
    fn start() -> Floods {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("more files");
        let number = |name| std::env::var(name).ok().map(|text| text.parse().expect("a number"));
        let limit = number("ETCD_TEST_MEMORY_MIB");
        let (limit_mib, is_full) = (limit.unwrap_or(256), limit.is_some());
        let mut config = ClusterConfig::loopback(number("ETCD_TEST_MEMBERS").unwrap_or(1))
            .flag(&format!("--memory-limit={limit_mib}MiB"))
            // With a large limit the floods write several gigabytes.
            .flag("--quota-backend-bytes=17179869184");
        if is_full {
            // A flood that would depose a real leader must do so here.
            config = config.default_timeouts();
        } else {
            // Neither a slow test nor a slow disk may cause a timeout.
            config = config.flag("--stalled-client-timeout=0").flag("--unsafe-no-fsync");
        }
        let cluster = Cluster::start(&config);
        Floods {
            leader: cluster.leader(),
            cluster,
            runtime: Runtime::new().expect("threads"),
            limit_mib,
            is_full,
        }
    }

    fn member(&self) -> &Member {
        &self.cluster.members[self.leader]
    }

    /// A member without which the others have a quorum.
    fn follower(&self) -> Option<&Member> {
        let members = &self.cluster.members;
        (members.len() >= 3).then(|| &members[(self.leader + 1) % members.len()])
    }

    /// A follower that is never flooded or paused.
    fn other_follower(&self) -> Option<&Member> {
        let members = &self.cluster.members;
        (members.len() >= 3).then(|| &members[(self.leader + 2) % members.len()])
    }

    fn size<T>(&self, small: T, full: T) -> T {
        if self.is_full { full } else { small }
    }

    fn reads(&self, bytes: usize) {
        let (url, clients) = (&self.member().client_url, random::rounds(20));
        let list = Call::grpc(url, "KV/Range", &everything());
        let few = self.flood("lists", clients, &list, bytes, ALL);
        if self.is_full {
            let many = self.flood("ten times as many", 10 * clients, &list, bytes, ALL);
            assert!(many < few * 3 / 2, "the same time for each list, and a half for noise");
        }
        let sorted = pb::RangeRequest { sort_order: 2, sort_target: 3, ..everything() };
        let write = txn([put("w", ""), Op::RequestRange(everything())]);
        for (name, call) in [
            ("sorted lists", Call::grpc(url, "KV/Range", &sorted)),
            ("streamed lists", Call::grpc(url, "KV/RangeStream", &everything())),
            ("lists in txns", Call::grpc(url, "KV/Txn", &txn([Op::RequestRange(everything())]))),
            ("lists in writes", Call::grpc(url, "KV/Txn", &write)),
        ] {
            self.flood(name, clients, &call, bytes, ALL);
        }
        // A debug build takes too long for all the JSON and SHA-256.
        let (least, enough) = self.size((1 << 19, 1 << 19), (bytes, ALL));
        let watch = r#"{"create_request":{"key":"ay8=","range_end":"azA=","start_revision":1}}"#;
        let json_txn = format!(r#"{{"success":[{{"request_range":{EVERYTHING_JSON}}}]}}"#);
        for (name, call, enough) in [
            ("JSON lists", Call::http(url, "/v3/kv/range", EVERYTHING_JSON), enough),
            ("JSON txns", Call::http(url, "/v3/kv/txn", json_txn), enough),
            ("JSON snapshots", Call::http(url, "/v3/maintenance/snapshot", "{}"), enough),
            ("snapshots", Call::grpc(url, "Maintenance/Snapshot", &()), enough),
            ("watches", Call::grpc(url, "Watch/Watch", &watch_from("k/", "k0", 1)), bytes),
            ("JSON watches", Call::http(url, "/v3/watch", watch), least),
        ] {
            self.flood(name, clients, &call, least, enough);
        }
        let list = Call::http(url, "/v3/kv/range", EVERYTHING_JSON);
        self.beside_small_requests("WebSocket lists", async {
            let read = |_| list.clone().over_websocket().map(|it| (it.len(), it.contains(REFUSAL)));
            let lists =
                (0..self.size(1, clients)).map(read).collect::<JoinSet<_>>().join_all().await;
            assert!(lists.iter().all(|(len, is_refused)| *len > bytes || *is_refused), "{lists:?}");
            format!("{} of {} served", lists.iter().filter(|list| !list.1).count(), lists.len())
        });
        let hash = Call::http(&self.member().peer_url, "/members/hashkv", "{}");
        self.flood("hashes for peers", self.size(5, clients), &hash, 1, ALL);
    }

    fn writes(&self) {
        let url = &self.member().client_url;
        let large = Call::grpc(url, "KV/Txn", &txn([put("w", vec![7; 1_500_000])]));
        self.flood("large txns", 200, &large, 1, ALL);
        if let Some(follower) = self.follower() {
            let large = txn([put("w", vec![7; 1_500_000])]);
            let large = Call::grpc(&follower.client_url, "KV/Txn", &large);
            self.beside_small_requests_at(follower, "large txns through a follower", async {
                let calls: JoinSet<_> = (0..200).map(|_| large.clone().read(ALL)).collect();
                let served = calls.join_all().await.into_iter().flatten().count();
                assert!(served > 0, "all were refused");
                format!("{served} of 200 served")
            });
        }
        let own = pb::RangeRequest { key: "o".into(), range_end: "p".into(), ..everything() };
        let echoes =
            [vec![put("own", vec![7; 1_500_000])], vec![Op::RequestRange(own); 100]].concat();
        self.flood(
            "ranges of the txn's own put",
            1,
            &Call::grpc(url, "KV/Txn", &txn(echoes)),
            1,
            1,
        );
        let json = format!(r#"{{"key":"dw==","value":"{}"}}"#, "A".repeat(2_000_000));
        let json_txn = format!(r#"{{"success":[{{"request_put":{json}}}]}}"#);
        for (name, call) in [
            ("large JSON puts", Call::http(url, "/v3/kv/put", json)),
            ("large JSON txns", Call::http(url, "/v3/kv/txn", json_txn)),
        ] {
            self.flood(name, self.size(4, 200), &call, 1, ALL);
        }
    }

    /// What waits for a slow member counts too.
    fn writes_beside_a_paused_follower(&self) {
        let Some(follower) = self.follower().map(Member::process) else { return };
        let large =
            Call::grpc(&self.member().client_url, "KV/Txn", &txn([put("w", vec![7; 1_500_000])]));
        follower.pause();
        self.beside_small_requests("large txns beside a paused follower", async {
            let mut held = 0_f64;
            for _ in 0..200 {
                assert!(large.clone().read(ALL).await.is_some(), "one txn at a time always fits");
                held = held.max(tokio::task::block_in_place(|| used(self.member(), "replication")));
            }
            // The pool, and the last message for each follower.
            let bound = (self.limit_mib / 50).max(8) + 8;
            assert!((1e6..(bound << 20) as f64).contains(&held), "{held} bytes");
            format!("200 served, {:.0} MB held for followers", held / 1e6)
        });
        follower.signal(Signal::CONT);
    }

    /// Followers ask the leader for the keys of a lease.
    fn lease_keys_for_peers(&self) {
        let (client, key_bytes) = (self.member().client().with_deadline(PATIENCE), 10_000);
        let (lease, keys) = (client.grant(0, 3600).expect("a lease"), self.size(50, 500));
        for key in 0..keys {
            client.put_leased(&format!("{key:0key_bytes$}"), "", lease).expect("a put");
        }
        let request = pb::LeaseTimeToLiveRequest { id: lease, keys: true };
        let request = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
        let call = Call::from_peer(self.member(), "/leasepb.Leader/TimeToLive", &request);
        self.flood("keys of a lease for peers", self.size(20, 200), &call, keys * key_bytes, ALL);
    }

    /// Followers forward renewals in batches of up to 8,192.
    fn renewals_from_peers(&self) {
        let lease = self.member().client().grant(0, 3600).expect("a lease");
        let renew = |ids| Call::from_peer(self.member(), RENEW_ALL, &RenewAllRequest { ids });
        self.flood("renewals from peers", self.size(20, 200), &renew(vec![lease; 8192]), 8192, ALL);
        self.refused("overlong renewals", &renew(vec![1; 4_000_000]), &[Code::OutOfRange]);
    }

    /// No snapshot begins with its header, so each call ends after its first message.
    fn snapshots_from_peers(&self) {
        let data = FileData { data: vec![7; 8_000_000].into(), crc32c: 0 };
        let message = TransferMessage { sequence: 0, step: Some(Step::Data(data)) };
        let call = Call::from_peer(self.member(), "/raftpb.Snapshots/Transfer", &message);
        self.refused(
            "snapshots from peers",
            &call,
            &[Code::InvalidArgument, Code::ResourceExhausted],
        );
    }

    /// Makes a call from many clients at once. Each ends with one of `codes`.
    fn refused(&self, name: &str, call: &Call, codes: &[Code]) {
        self.beside_small_requests(name, async {
            let calls: JoinSet<_> = (0..self.size(50, 200)).map(|_| call.clone().code()).collect();
            let ends = calls.join_all().await;
            assert!(ends.iter().all(|code| codes.contains(code)), "{name}: {ends:?}");
            format!("{} refused", ends.len())
        });
    }

    /// Each flood could fill more than the limit.
    fn raw_floods(&self) {
        let url = &self.member().client_url;
        self.member().client().put("medium", &"v".repeat(32_000)).expect("a put");
        for (name, flood, mib, pool) in [
            ("unread gets", RawFlood::unread_gets("medium"), 30, "streams"),
            ("concurrent puts", RawFlood::concurrent_puts(), 7, "streams"),
            ("unfinished puts", RawFlood::unfinished_puts(), 6, "unread-requests"),
            ("data after JSON requests", RawFlood::data_after_json_requests(), 7, "streams"),
            ("unfinished headers", RawFlood::unfinished_header(), 10, "streams"),
            ("many headers", RawFlood::many_headers(), 16, "streams"),
            ("watches with large headers", RawFlood::watches_with_large_headers(), 4, "streams"),
            ("unfinished watch requests", RawFlood::unfinished_watch_requests(), 3, "streams"),
            (
                "unfinished WebSocket messages",
                RawFlood::unfinished_websocket_message(),
                7,
                "streams",
            ),
            ("WebSocket pings", RawFlood::websocket_pings(), 25, "streams"),
            ("unread renewals", RawFlood::unread_renewals(), 7, "unread-requests"),
            ("unread JSON renewals", RawFlood::unread_json_renewals(), 7, "unread-requests"),
        ] {
            self.beside_small_requests(name, async {
                let clients = self.limit_mib * 5 / 4 / mib;
                let open = join_all((0..clients).map(|_| flood.send(url))).await;
                // The load is that they stay.
                tokio::time::sleep(Duration::from_secs(self.size(1, 3))).await;
                format!("{} of {clients} sent all", open.iter().flatten().count())
            });
            eventually(pool, || (used(self.member(), pool) < 1e6).then_some(()));
        }
    }

    fn watchers(&self) {
        let url = &self.member().client_url;
        let mut call = Call::grpc(url, "Watch/Watch", &watch_from("quiet", "", 0));
        call.body = call.body.repeat(STREAM_WATCHERS).into();
        self.hold_watchers("watchers by the thousand", || {
            call.clone().messages::<pb::WatchResponse>(STREAM_WATCHERS)
        });
        let create = r#"{"create_request":{"key":"cXVpZXQ="}}"#;
        let ignored = Call::http(url, "/v3/watch", "{}".repeat(self.size(1000, 300_000)) + create);
        self.flood("empty watch requests", 20, &ignored, 1, 1);
        let call = Call::http(url, "/v3/watch", create.repeat(STREAM_WATCHERS));
        let decode = |line: serde_json::Value| pb::WatchResponse {
            created: line["result"]["created"] == true,
            canceled: line["result"]["canceled"] == true,
            ..Default::default()
        };
        self.hold_watchers("JSON watchers by the thousand", || {
            let lines = call.clone().lines(STREAM_WATCHERS);
            lines.map(move |(lines, body)| (lines.into_iter().map(decode).collect(), body))
        });
    }

    /// Each stream either gets all of its watchers, or ends with the refusal.
    fn hold_watchers<F>(&self, name: &str, open_stream: impl Fn() -> F)
    where
        F: Future<Output = (Vec<pb::WatchResponse>, Incoming)> + Send + 'static,
    {
        let (url, streams) = (&self.member().client_url, self.size(5, 100));
        let watchers = || Scrape::of(url).value("etcd_debugging_mvcc_watcher_total");
        eventually("no earlier watchers", || (watchers() == 0.0).then_some(()));
        self.beside_small_requests(name, async {
            let open = (0..streams).map(|_| open_stream()).collect::<JoinSet<_>>().join_all().await;
            let mut created = 0;
            for (responses, _) in &open {
                assert!(responses.iter().all(|response| response.created && !response.canceled));
                created += if responses.len() == STREAM_WATCHERS { STREAM_WATCHERS } else { 0 };
            }
            assert!(created > streams * STREAM_WATCHERS / 2, "only {created} watchers");
            // The load is that they stay.
            tokio::time::sleep(Duration::from_secs(self.size(1, 5))).await;
            assert_eq!(tokio::task::block_in_place(watchers), created as f64);
            format!("{created} of {} created", streams * STREAM_WATCHERS)
        });
    }

    fn idle_clients(&self) {
        let url = &self.member().client_url;
        let replay = Call::grpc(url, "Watch/Watch", &watch_from("k/", "k0", 1));
        self.beside_small_requests("stalled watches", async {
            let calls: JoinSet<_> =
                (0..self.size(200, 1000)).map(|_| replay.clone().open()).collect();
            let open = calls.join_all().await;
            // The load is that they stay.
            tokio::time::sleep(Duration::from_secs(self.size(1, 10))).await;
            format!("{} streams", open.len())
        });
        for (name, url, count) in [
            ("idle connections", url, 10_000),
            ("idle peer connections", &self.member().peer_url, 1000),
        ] {
            self.beside_small_requests(name, async {
                let mut open = Vec::new();
                for _ in 0..self.size(200, count) {
                    let mut socket = connect(url).await;
                    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
                    socket.write_all(preface).await.expect("a write");
                    // It ends with the member's settings, or with an eviction.
                    let is_served = socket.read_u8().await.is_ok();
                    open.extend(is_served.then_some(socket));
                }
                format!("{} served", open.len())
            });
        }
    }

    /// Makes a call from many clients at once. Each gets at least `least` bytes, or the refusal.
    /// Returns the time for each call that was served.
    fn flood(
        &self,
        name: &str,
        clients: usize,
        call: &Call,
        least: usize,
        enough: usize,
    ) -> Duration {
        let mut served = Vec::new();
        let took = self.beside_small_requests(name, async {
            let calls: JoinSet<_> = (0..clients).map(|_| call.clone().read(enough)).collect();
            served.extend(calls.join_all().await.into_iter().flatten());
            assert!(served.iter().min() >= Some(&least), "{name}: {served:?}");
            format!("{} of {clients} served", served.len())
        });
        took / served.len() as u32
    }

    fn beside_small_requests(&self, name: &str, load: impl Future<Output = String>) -> Duration {
        self.beside_small_requests_at(self.member(), name, load)
    }

    /// Runs a load beside small requests to `member` and to a follower, and returns its time. Checks the memory of all
    /// members, and that the small requests succeed: in the full form each within a second.
    fn beside_small_requests_at(
        &self,
        member: &Member,
        name: &str,
        load: impl Future<Output = String>,
    ) -> Duration {
        let clients: Vec<_> =
            [member].into_iter().chain(self.other_follower()).map(SmallRequests::start).collect();
        let start = Instant::now();
        let outcome = self
            .runtime
            .block_on(async { tokio::time::timeout(4 * PATIENCE, load).await })
            .expect(name);
        let took = start.elapsed();
        let slowest = clients.into_iter().map(SmallRequests::stop).max().expect("a client");
        let peak = self.cluster.members.iter().map(take_peak_mib).max().expect("a member");
        println!("{name}: {outcome} in {took:.1?}, peak {peak} MiB, slowest request {slowest:.0?}");
        assert!(peak < self.limit_mib, "{name}: {peak} MiB");
        // On two processors that is 64.
        let limit = 48 + 8 * std::thread::available_parallelism().map_or(1, usize::from);
        let threads = self.member().process().threads();
        assert!(threads < limit, "{name}: {threads} threads");
        assert!(!self.is_full || slowest < Duration::from_secs(1), "{name}: {slowest:?}");
        took
    }
}

/// The highest resident memory since the last call.
pub(crate) fn take_peak_mib(member: &Member) -> usize {
    let process = format!("/proc/{}", member.process().id());
    let status = std::fs::read_to_string(format!("{process}/status")).expect("the member lives");
    let peak = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next());
    // Where the kernel cannot reset it, the next peak includes this one.
    let _ = std::fs::write(format!("{process}/clear_refs"), "5");
    peak.expect("the member lives").parse::<usize>().expect("a number") >> 10
}
