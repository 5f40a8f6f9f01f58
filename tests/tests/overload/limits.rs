//! The limits of streams, connections, watchers, users and prefixes.

use crate::calls::{
    Call, EVERYTHING_JSON, REFUSAL, TIMEOUT, connect, everything, fill, put, txn, used,
};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::cluster::eventually;
use etcd_tests::process::server_is_ours;
use etcd_tests::stalled_clients::watch_from;
use etcd_tests::{
    Cluster, ClusterConfig, Fixture, Member, Outcome, RawClient, Scrape, Signal, WatchRecorder,
    http_client, wire,
};
use futures_util::future::join_all;
use futures_util::{SinkExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use pb::watch_client::WatchClient;
use prost::Message as _;
use std::io::Read as _;
use std::net::TcpStream;
use std::path::Path;
use tokio::runtime::Runtime;
use tokio_tungstenite::client_async;
use tonic::Code;
use tonic::transport::Endpoint;

fn wait_for_metric(member: &Member, series: &str, value: f64) {
    eventually(TIMEOUT, series, || {
        let scrape = Scrape::of(&member.client_url);
        (scrape.has(series) && scrape.value(series) == value).then_some(())
    });
}

fn replace(file: &Path, text: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, text).and_then(|()| std::fs::rename(new, file)).expect("a file");
}

fn debug_page(member: &Member) -> String {
    http_client::request("GET", &format!("{}/debug/memory", member.client_url), &[])
        .expect("a page")
        .body
}

#[test]
fn a_client_that_does_not_read_loses_that_stream_alone() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--stalled-client-timeout=3s"]);
    let (client, url, runtime) =
        (member.client(), &member.client_url, Runtime::new().expect("threads"));
    fill(&client, 800, 20_000);
    let (mut quiet, mut unread, _lists) = runtime.block_on(async {
        let endpoint =
            Endpoint::from_shared(url.clone()).expect("a URL").initial_stream_window_size(65_535);
        let mut watch = WatchClient::new(endpoint.connect().await.expect("a connection"));
        let mut open = async |request| {
            watch.watch(tokio_stream::once(request)).await.expect("a stream").into_inner()
        };
        let lists = (
            Call::grpc(url, "KV/Range", &everything()).open().await,
            Call::http(url, "/v3/kv/range", EVERYTHING_JSON).open().await,
        );
        (open(watch_from("quiet", "", 1)).await, open(watch_from("k/", "k0", 1)).await, lists)
    });
    wait_for_metric(&member, "etcd_budget_limit_reached_total{limit=\"stalled-client\"}", 3.0);
    eventually(TIMEOUT, "free pools", || {
        (used(&member, "lists") + used(&member, "history") == 0.0).then_some(())
    });
    client.put("quiet", "").expect("a put");
    let ended = async {
        while let Ok(Some(_)) = unread.message().await {}
        while quiet.message().await.expect("no error").expect("a response").events.is_empty() {}
    };
    runtime
        .block_on(async { tokio::time::timeout(TIMEOUT, ended).await })
        .expect("a reset and an event");
}

#[test]
fn what_a_cluster_needs_to_live_passes_the_lists_that_wait() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--stalled-client-timeout=0"]);
    let (client, url) = (member.client().with_deadline(TIMEOUT), &member.client_url);
    fill(&client, 800, 20_000);
    let (runtime, list) =
        (Runtime::new().expect("threads"), Call::grpc(url, "KV/Range", &everything()));
    // No list is read, so the pool stays full. A list that is refused comes again.
    for list in vec![list; 10] {
        runtime.spawn(async move {
            let mut unread = Vec::new();
            loop {
                unread.push(list.clone().open().await);
            }
        });
    }
    eventually(TIMEOUT, "lists that wait", || {
        (Scrape::of(url).value("etcd_budget_waiting{pool=\"lists\"}") > 0.0).then_some(())
    });
    let events = WatchRecorder::default();
    runtime.spawn(events.clone().watch(vec![url.clone()], "w/"));
    let lease = client.grant(0, 600).expect("a lease");
    let revision = client.put_leased("w/1", "v", lease).expect("a put");
    assert_eq!(client.keep_alive(lease), Ok(600));
    assert_eq!(client.get_prefix("w/").expect("a small read").len(), 1);
    eventually(TIMEOUT, "an event", || (events.revision() == revision).then_some(()));
    let health = http_client::request("GET", &format!("{url}/health"), &[]).expect("a response");
    assert_eq!(health.status, 200);
    assert_eq!(client.alarm(pb::AlarmRequest::default()).expect("a list").alarms, []);
    client.delete_prefix("k/1").expect("a delete");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    client.defragment().expect("a defragmentation");
}

#[test]
fn a_websocket_message_without_room_gets_the_refusal() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB"]);
    let put = async |bytes| {
        let opened = client_async("ws://localhost/v3/kv/put", connect(&member.client_url).await);
        let (mut socket, _) = opened.await.expect("a WebSocket");
        let json = format!(r#"{{"key":"dw==","value":"{}"}}"#, "A".repeat(bytes));
        socket.send(json.into()).await.expect("the member reads it");
        socket.next().await.expect("a response").expect("a message").to_string()
    };
    Runtime::new().expect("threads").block_on(async {
        assert!(put(200_000).await.contains(r#""revision":"2""#));
        assert!(put(2_000_000).await.contains(REFUSAL));
    });
}

#[test]
fn idle_connections_make_way_and_watchers_are_bounded() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-client-connections=2", "--max-watchers=1"]);
    let runtime = Runtime::new().expect("threads");
    let mut stream = runtime.block_on(async {
        let mut watch =
            WatchClient::new(etcd_tests::stalled_clients::connect(&member.client_url).await);
        let requests = tokio_stream::iter(["a", "b"].map(|key| watch_from(key, "", 0)));
        watch.watch(requests).await.expect("a stream").into_inner()
    });
    let mut next = || runtime.block_on(stream.message()).expect("no error").expect("a response");
    assert_eq!([next().cancel_reason, next().cancel_reason], ["", "etcdserver: too many watchers"]);
    let mut idle =
        TcpStream::connect(member.client_url.trim_start_matches("http://")).expect("a connection");
    member.client().with_deadline(TIMEOUT).put("a", "").expect("a put on a third connection");
    idle.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    assert_eq!(idle.read(&mut [0]).expect("it is closed"), 0);
    assert_eq!(next().events.len(), 1);
    let page = debug_page(&member);
    for pool in ["connections", "streams", "watchers"] {
        assert!(page.contains(&format!(" {pool}  127.0.0.1\n")), "{page}");
    }
    assert!(page.contains(" watchers  127.0.0.1:"), "{page}");
}

#[test]
fn a_flag_limits_the_rate_of_every_user() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-bytes-per-second=1"]);
    member.client().put("k", &"v".repeat(100_000)).expect("the first put");
    let refusal = member.client().put("k", "").expect_err("the same host is over its rate");
    assert_eq!(refusal.message, "etcdserver: rate limit exceeded, try again later");
}

#[test]
fn a_flag_limits_the_requests_of_every_user() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-requests-per-second=1"]);
    let (url, runtime) = (&member.client_url, Runtime::new().expect("threads"));
    // A single client would only be delayed. After twenty at once, the delay is too long.
    let text = eventually(TIMEOUT, "a refusal", || {
        let call = || Call::http(url, "/v3/kv/range", EVERYTHING_JSON).open();
        runtime.block_on(async {
            let responses = join_all((0..20).map(|_| call())).await;
            let refused = responses.into_iter().find(|response| response.status() == 503)?;
            Some(refused.into_body().collect().await.expect("a body").to_bytes())
        })
    });
    assert!(String::from_utf8_lossy(&text).contains("rate limit exceeded"), "{text:?}");
}

#[test]
fn without_a_flag_the_memory_limit_is_below_that_of_the_machine() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let meminfo = std::fs::read_to_string("/proc/meminfo").expect("Linux");
    let total = meminfo.strip_prefix("MemTotal:").and_then(|rest| rest.split_whitespace().next());
    let total = total.expect("the first line").parse::<f64>().expect("a number") * 1024.0;
    let limit = Scrape::of(&member.client_url).value("etcd_budget_limit_bytes");
    assert!(0.0 < limit && limit <= total * 0.9, "{limit} of {total} bytes");
}

#[test]
fn rates_follow_their_file_and_name_who_exceeds_them() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let file = fixture.home().join("limits.yaml");
    replace(&file, "prefixes: {slow/: {bytes-per-second: 1}}");
    let member = fixture.start(&[&format!("--limits-file={}", file.display()), "--bcrypt-cost=4"]);
    let (client, value) = (member.client(), "v".repeat(100_000));
    let refusal = "Unavailable: etcdserver: rate limit exceeded, try again later";
    client.put("slow/1", &value).expect("the first put");
    replace(&file, "prefixes: {slow/: {misspelt: 1}}");
    member.process().wait_for_line("unknown field `misspelt`", TIMEOUT);
    assert_eq!(client.put("slow/2", "").expect_err("over the rate").to_string(), refusal);
    client.put("other", "").expect("another prefix");
    assert!(debug_page(&member).contains("Put slow/1"));

    replace(&file, "users: {root: {bytes-per-second: 1}}");
    member.process().wait_for_line("reloaded the limits file", TIMEOUT);
    client.put("slow/2", "").expect("the prefix is free again");
    client
        .add_user("root", "secret")
        .and_then(|()| client.grant_role("root", "root"))
        .and_then(|()| client.enable_auth())
        .expect("a user");
    let raw = RawClient::connect(&member.client_url);
    let login = [wire::bytes(1, b"root"), wire::bytes(2, b"secret")].concat();
    let Outcome::Ok(messages) = raw.call("Auth/Authenticate", &login) else { panic!("no token") };
    let token = pb::AuthenticateResponse::decode(messages[0].clone()).expect("a response").token;
    let get = etcd_tests::Call::new("KV/Range")
        .message(&wire::bytes(1, b"slow/1"))
        .header("token", token.as_bytes());
    assert_eq!([get.clone(), get].map(|get| raw.send(get).to_string()), ["OK", refusal]);
    eventually(TIMEOUT, "a line with the user and the address", || {
        let parts = ["a client has reached a limit", "root", "127.0.0.1:"];
        member
            .process()
            .lines()
            .into_iter()
            .find(|line| parts.iter().all(|part| line.contains(part)))
    });
    assert!(!debug_page(&member).contains("slow/"), "keys are secret now");
}

#[test]
fn a_prefix_quota_waits_for_all_members_and_is_the_same_on_each() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    let file = cluster.home.path().join("limits.yaml");
    replace(&file, "{}");
    cluster
        .members
        .iter_mut()
        .for_each(|member| member.set_flag("--limits-file", &file.display().to_string()));
    cluster.start_all();
    let leader = cluster.leader();
    let (client, follower) = (cluster.members[leader].client(), (leader + 1) % 3);
    let wait_for_bytes = |cluster: &Cluster, bytes| {
        for member in &cluster.members {
            wait_for_metric(member, "etcd_budget_prefix_bytes{prefix=\"t/\"}", bytes);
        }
    };
    cluster.members[follower].stop(Signal::TERM);
    replace(&file, "prefixes: {t/: {max-keys: 3, max-bytes: 100}}");
    eventually(TIMEOUT, "a leader that waits", || {
        let mut lines = cluster
            .members
            .iter()
            .filter(|member| member.is_started())
            .flat_map(|member| member.process().lines());
        lines.find(|line| line.contains("quotas wait for member"))
    });
    client.put("t/a", &"v".repeat(197)).expect("no quota is in force");
    cluster.start_all();
    wait_for_bytes(&cluster, 200.0);

    assert_eq!(client.put("t/b", "").expect_err("too many bytes").code, Code::ResourceExhausted);
    client.put("t/a", &"v".repeat(150)).expect("a value may shrink");
    client.put("u", &"v".repeat(500)).expect("another prefix");
    client.delete_prefix("t").expect("a delete");
    let lease = client.grant(0, 600).expect("a lease");
    client.put_leased("t/l", "1234567", lease).expect("a put");
    let three = || client.txn(txn(["t/1", "t/2", "t/3"].map(|key| put(key, "v"))));
    assert_eq!(
        three().expect_err("too many keys").message,
        "etcdserver: quota of the key prefix exceeded"
    );
    cluster.members[follower].stop(Signal::TERM);
    cluster.start_all();
    wait_for_bytes(&cluster, 10.0);
    client.revoke(lease).expect("a revocation");
    three().expect("the key of the lease is gone");
    wait_for_bytes(&cluster, 12.0);
    cluster.wait_for_same_revision();
    assert_eq!(client.alarm(pb::AlarmRequest::default()).expect("a list").alarms, []);
}
