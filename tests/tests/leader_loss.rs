//! The status codes and messages that clients get while there is no leader or no quorum.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{Stopwatch, eventually, within};
use etcd_tests::{Cluster, ClusterConfig, Network, Signal};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use std::fmt;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tonic::{Request, Status};

/// A member notices that its leader is gone within this time.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The server's request timeout of seven seconds fires within this range.
const SERVER_TIMEOUT: std::ops::Range<Duration> =
    Duration::from_millis(6500)..Duration::from_secs(10);
/// A request that does not have to wait completes within this time.
const IMMEDIATE: Duration = Duration::from_secs(2);
/// A new leader is elected within this time.
const ELECTION_TIME: Duration = Duration::from_secs(6);

const OK: &str = "ok";
const NO_LEADER: &str = "Unavailable: etcdserver: no leader";
const LEADER_CHANGED: &str = "Unavailable: etcdserver: leader changed";
const STOPPED: &str = "Unavailable: etcdserver: server stopped";
const TIMED_OUT: &str = "Unavailable: etcdserver: request timed out";
const LEADER_FAILED: &str =
    "Unavailable: etcdserver: request timed out, possibly due to previous leader failure";
const CONNECTION_LOST: &str =
    "Unavailable: etcdserver: request timed out, possibly due to connection lost";
const DEADLINE: &str = "DeadlineExceeded: context deadline exceeded";
const DROPPED: &str = "Unknown: raft proposal dropped";
const TRANSFER_TIMED_OUT: &str =
    "Unknown: etcdserver: request timed out, leader transfer took too long";

/// A bare HTTP/2 client: it has no timeouts, and never replaces the server's error messages.
type Connection = Client<HttpConnector, tonic::body::Body>;

fn connection() -> Connection {
    Client::builder(TokioExecutor::new()).http2_only(true).build_http()
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

/// A request for the key that all these tests use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Put,
    Get,
    SerializableGet,
}

/// The gRPC metadata of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Metadata {
    Empty,
    /// Sets `hasleader: true`.
    LeaderRequired,
}

impl Metadata {
    fn with<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self == Metadata::LeaderRequired {
            request.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
        }
        request
    }
}

/// The status of a request and its latency.
struct Outcome {
    operation: Operation,
    text: String,
    real_time: Duration,
    running_time: Duration,
}

impl fmt::Debug for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {:?} after {:?}", self.operation, self.text, self.real_time)
    }
}

impl Outcome {
    #[track_caller]
    fn assert_is(&self, text: &str, took: std::ops::Range<Duration>) {
        let is_in_time = self.real_time >= took.start && self.running_time < took.end;
        assert!(self.text == text && is_in_time, "{self:?}, not {text:?} in {took:?}");
    }

    #[track_caller]
    fn assert_immediate(&self, text: &str) {
        self.assert_is(text, Duration::ZERO..IMMEDIATE);
    }
}

fn status_text<T>(result: Result<T, Status>) -> String {
    match result {
        Ok(_) => OK.to_owned(),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

async fn send(
    url: &str,
    connection: Connection,
    operation: Operation,
    metadata: Metadata,
) -> Outcome {
    let origin = url.parse().expect("a URL");
    let mut client = KvClient::with_origin(connection, origin);
    let stopwatch = Stopwatch::start();
    let key = bytes::Bytes::from_static(b"key");
    let get =
        |serializable| pb::RangeRequest { key: key.clone(), serializable, ..Default::default() };
    let text = match operation {
        Operation::Put => {
            let put = pb::PutRequest { key, value: "new".into(), ..Default::default() };
            status_text(client.put(metadata.with(put)).await)
        }
        Operation::Get => status_text(client.range(metadata.with(get(false))).await),
        Operation::SerializableGet => status_text(client.range(metadata.with(get(true))).await),
    };
    Outcome {
        operation,
        text,
        real_time: stopwatch.real_time(),
        running_time: stopwatch.running_time(),
    }
}

/// Sends a put, a linearizable read and a serializable read concurrently.
async fn send_all(url: &str, metadata: Metadata) -> [Outcome; 3] {
    let connection = connection();
    let one = |operation| send(url, connection.clone(), operation, metadata);
    tokio::join!(one(Operation::Put), one(Operation::Get), one(Operation::SerializableGet)).into()
}

/// Waits until a member knows that it has no leader.
#[track_caller]
fn wait_until_leaderless(cluster: &Cluster, at: usize) {
    let client = cluster.members[at].client();
    within(DETECTION_TIMEOUT, "the member knows that there is no leader", || {
        client.status().ok().filter(|status| status.leader == 0)
    });
}

/// Checks the responses of a member that has long known that there is no leader.
#[track_caller]
fn check_leaderless(url: &str) {
    runtime().block_on(async {
        let (plain, required) =
            tokio::join!(send_all(url, Metadata::Empty), send_all(url, Metadata::LeaderRequired));
        plain[0].assert_is(DEADLINE, SERVER_TIMEOUT);
        plain[1].assert_is(TIMED_OUT, SERVER_TIMEOUT);
        plain[2].assert_immediate(OK);
        for outcome in required {
            outcome.assert_immediate(NO_LEADER);
        }
    });
}

#[test]
fn a_leader_without_followers_accepts_proposals_only_until_it_steps_down() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let url = cluster.members[leader].client_url.clone();
    // The put makes sure that the leader is connected to its followers.
    cluster.members[leader].client().put("key", "old").expect("a healthy cluster");
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.members[follower].stop(Signal::KILL);
    }
    let [put, get, serializable] = runtime().block_on(send_all(&url, Metadata::Empty));
    put.assert_is(TIMED_OUT, SERVER_TIMEOUT);
    get.assert_is(TIMED_OUT, SERVER_TIMEOUT);
    serializable.assert_immediate(OK);
    wait_until_leaderless(&cluster, leader);
    check_leaderless(&url);
}

#[test]
fn a_lone_follower_reports_timeouts_and_no_leader() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let url = cluster.members[follower].client_url.clone();
    cluster.members[(leader + 2) % 3].stop(Signal::KILL);
    cluster.members[leader].stop(Signal::KILL);
    let [put, get, serializable] = runtime().block_on(send_all(&url, Metadata::Empty));
    put.assert_is(TIMED_OUT, SERVER_TIMEOUT);
    get.assert_is(TIMED_OUT, SERVER_TIMEOUT);
    serializable.assert_immediate(OK);
    wait_until_leaderless(&cluster, follower);
    check_leaderless(&url);
}

#[test]
fn a_partitioned_leader_reports_errors_and_rejoins_as_a_follower() {
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let leader = cluster.leader();
    network.partition(leader);
    let (namespace, url) = (network.name(leader).to_owned(), "http://127.0.0.1:2379");
    // This thread runs in the member's namespace, so the partition does not affect it.
    let local_client = std::thread::spawn(move || {
        Network::enter(&namespace);
        let [put, get, serializable] = runtime().block_on(send_all(url, Metadata::Empty));
        put.assert_is(TIMED_OUT, SERVER_TIMEOUT);
        get.assert_is(TIMED_OUT, SERVER_TIMEOUT);
        serializable.assert_immediate(OK);
        check_leaderless(url);
    });
    local_client.join().expect("the responses match etcd's");
    network.heal(leader);
    let url = &cluster.members[leader].client_url;
    eventually("the old leader follows again", || {
        let outcomes = runtime().block_on(send_all(url, Metadata::LeaderRequired));
        outcomes.iter().all(|outcome| outcome.text == OK).then_some(())
    });
}

/// Sends requests to both followers right after the leader is lost. This server answers all of them
/// after the election; etcd fails linearizable reads. Returns the statuses of the puts.
#[track_caller]
fn check_followers(urls: &[String; 2]) -> [String; 2] {
    let outcomes = runtime().block_on(async {
        tokio::join!(send_all(&urls[0], Metadata::Empty), send_all(&urls[1], Metadata::Empty))
    });
    [outcomes.0, outcomes.1].map(|[put, get, serializable]| {
        if server_is_ours() {
            put.assert_is(OK, Duration::ZERO..ELECTION_TIME);
        }
        let expected = if server_is_ours() { OK } else { LEADER_CHANGED };
        get.assert_is(expected, Duration::ZERO..ELECTION_TIME);
        serializable.assert_immediate(OK);
        put.text
    })
}

#[test]
fn requests_on_followers_of_a_killed_leader_wait_for_the_next_one() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let urls = [1, 2].map(|step| cluster.members[(leader + step) % 3].client_url.clone());
    cluster.members[leader].stop(Signal::KILL);
    for put in check_followers(&urls) {
        // etcd loses a put that was forwarded to the old leader. A put that has not left the
        // follower yet may reach the new leader instead.
        assert!([OK, TIMED_OUT, LEADER_FAILED, CONNECTION_LOST].contains(&&*put), "{put}");
    }
}

#[test]
fn a_login_waits_for_the_next_leader() {
    if !etcd_tests::process::server_is_ours() {
        return;
    }
    let cluster =
        Cluster::start(&ClusterConfig::loopback(3).default_timeouts().flag("--bcrypt-cost=4"));
    let leader = cluster.leader();
    let follower = &cluster.members[(leader + 1) % 3];
    let client = follower.client();
    client.add_user("root", "secret").expect("a user");
    client.grant_role("root", "root").expect("a role");
    client.enable_auth().expect("authentication");
    let login = etcd_proto::etcdserverpb::AuthenticateRequest {
        name: "root".into(),
        password: "secret".into(),
    };
    cluster.members[leader].process().pause();
    let response = runtime().block_on(async {
        let auth = etcd_proto::etcdserverpb::auth_client::AuthClient::new;
        let endpoint =
            tonic::transport::Endpoint::from_shared(follower.client_url.clone()).expect("a URL");
        auth(endpoint.connect_lazy()).authenticate(login).await
    });
    assert_eq!(status_text(response), OK);
}

#[test]
fn puts_on_followers_of_a_paused_leader_apply_at_most_once() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let followers = [1, 2].map(|step| (leader + step) % 3);
    let urls = followers.map(|at| cluster.members[at].client_url.clone());
    for at in followers {
        // Establish the connection to the leader, over which the next put is forwarded.
        cluster.members[at].client().put("key", "old").expect("a healthy cluster");
    }
    cluster.members[leader].process().signal(Signal::STOP);
    let puts = check_followers(&urls);
    let leads = |at: &usize| cluster.members[*at].role().is_ok_and(|(_, leads)| leads);
    let next = eventually("another leader", || followers.iter().position(leads));
    if !server_is_ours() {
        // The remaining follower never lost its connection to the new leader.
        assert_eq!(puts[1 - next], TIMED_OUT);
        // An election takes two seconds at most, unless the votes were split.
        assert!([LEADER_FAILED, TIMED_OUT].contains(&&*puts[next]), "{puts:?}");
    }

    cluster.members[leader].process().signal(Signal::CONT);
    let url = &cluster.members[leader].client_url;
    // Two puts before, and two during the pause: each took effect once or never.
    let mut attempts = 4;
    eventually("the old leader follows", || {
        attempts += 1;
        let [put, get, _] = runtime().block_on(send_all(url, Metadata::Empty));
        (put.text == OK && get.text == OK).then_some(())
    });
    cluster.wait_for_same_revision();
    for member in &cluster.members {
        let stored = member.client().get_prefix("key").expect("a serializable read");
        assert!((3..=attempts).contains(&stored[0].version), "{stored:?} after {attempts} puts");
    }
}

#[test]
fn streams_that_require_a_leader_end_without_one_and_others_stay() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let url: http::Uri = cluster.members[follower].client_url.parse().expect("a URL");
    runtime().block_on(async {
        let mut leases = LeaseClient::with_origin(connection(), url.clone());
        let granted = leases.lease_grant(pb::LeaseGrantRequest { ttl: 3600, id: 0 }).await;
        let id = granted.expect("a healthy cluster").into_inner().id;
        let mut watches = WatchClient::with_origin(connection(), url.clone());
        let create = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let create = pb::watch_request::RequestUnion::CreateRequest(create);
        let create = pb::WatchRequest { request_union: Some(create) };
        let open = |message| {
            tokio_stream::StreamExt::chain(tokio_stream::once(message), tokio_stream::pending())
        };

        let watch = watches.watch(Metadata::LeaderRequired.with(open(create.clone()))).await;
        let mut watch = watch.expect("there is a leader").into_inner();
        watch.message().await.expect("it is created").expect("it is created");
        let other = watches.watch(Metadata::Empty.with(open(create.clone()))).await;
        let mut other = other.expect("there is a leader").into_inner();
        other.message().await.expect("it is created").expect("it is created");
        let keep = pb::LeaseKeepAliveRequest { id };
        let forever =
            tokio_stream::StreamExt::chain(tokio_stream::once(keep), tokio_stream::pending());
        let keep_alives = leases.lease_keep_alive(Metadata::LeaderRequired.with(forever)).await;
        let mut keep_alives = keep_alives.expect("there is a leader").into_inner();
        keep_alives.message().await.expect("it is renewed").expect("it is renewed");

        for lost in [leader, (leader + 2) % 3] {
            cluster.members[lost].stop(Signal::KILL);
        }
        let stopwatch = Stopwatch::start();
        let (watch, keep_alives) = tokio::join!(watch.message(), keep_alives.message());
        let (took, running_time) = (stopwatch.real_time(), stopwatch.running_time());
        assert_eq!(
            (status_text(watch).as_str(), status_text(keep_alives).as_str()),
            (NO_LEADER, NO_LEADER)
        );
        assert!(
            took >= Duration::from_millis(2500) && running_time < DETECTION_TIMEOUT,
            "after {took:?}"
        );
        let still = tokio::time::timeout(IMMEDIATE, other.message()).await;
        assert!(still.is_err(), "a stream that requires no leader stays open: {still:?}");

        let rejected = watches.watch(Metadata::LeaderRequired.with(open(create.clone()))).await;
        assert_eq!(status_text(rejected), NO_LEADER);
    });
}

#[test]
fn in_flight_requests_get_a_response_when_a_member_stops() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let url = cluster.members[follower].client_url.clone();
    for lost in [leader, (leader + 2) % 3] {
        cluster.members[lost].stop(Signal::KILL);
    }
    wait_until_leaderless(&cluster, follower);
    runtime().block_on(async {
        let connection = connection();
        let one = |operation, metadata| {
            let (url, connection) = (url.clone(), connection.clone());
            tokio::spawn(async move { send(&url, connection, operation, metadata).await })
        };
        // Establish the connection before the other requests use it.
        one(Operation::SerializableGet, Metadata::Empty)
            .await
            .expect("no panic")
            .assert_immediate(OK);
        let (put, get) =
            (one(Operation::Put, Metadata::Empty), one(Operation::Get, Metadata::Empty));
        // Once this read returns, the two requests above have reached the member.
        one(Operation::SerializableGet, Metadata::Empty)
            .await
            .expect("no panic")
            .assert_immediate(OK);
        cluster.members[follower].process().signal(Signal::TERM);
        let (put, get) = tokio::join!(put, get);
        let (put, get) = (put.expect("no panic"), get.expect("no panic"));
        if server_is_ours() {
            put.assert_immediate(STOPPED);
            get.assert_immediate(STOPPED);
        } else {
            // etcd waits for in-flight requests until they time out or its shutdown does.
            assert!(put.text != OK && get.text != OK, "{put:?}, {get:?}");
        }
    });
    cluster.members[follower].take_process().wait_for_exit();
}

#[test]
fn puts_continue_while_the_target_of_a_leader_transfer_is_unresponsive() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let target = (leader + 1) % 3;
    let target_id = cluster.members[target].id();
    let url = cluster.members[leader].client_url.clone();
    cluster.members[target].process().signal(Signal::STOP);
    runtime().block_on(async {
        let origin = url.parse().expect("a URL");
        let mut maintenance = MaintenanceClient::with_origin(connection(), origin);
        let moving = maintenance.move_leader(pb::MoveLeaderRequest { target_id });
        let mut moving = std::pin::pin!(moving);
        let connection = connection();
        loop {
            tokio::select! {
                moved = &mut moving => {
                    assert_eq!(status_text(moved), TRANSFER_TIMED_OUT);
                    break;
                }
                put = send(&url, connection.clone(), Operation::Put, Metadata::Empty) => {
                    // etcd drops proposals for one election timeout.
                    assert!(put.text == OK || (put.text == DROPPED && !server_is_ours()), "{put:?}");
                }
            }
        }
    });
    cluster.members[target].process().signal(Signal::CONT);
}
