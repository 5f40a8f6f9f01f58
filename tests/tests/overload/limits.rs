//! The limits of streams, connections and watchers.

use super::calls::{
    Call, REFUSAL, debug_page, enable_auth, everything, fill, log_in, put, txn, used,
    wait_for_metric,
};
use super::floods::take_peak_mib;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_tests::process::server_is_ours;
use etcd_tests::stalled_clients::{self, watch_from};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Fixture, Scrape, Signal};
use futures_util::future::{join_all, try_join_all};
use http_body_util::BodyExt as _;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

#[test]
fn a_stalled_client_stays_until_others_lack_what_it_holds() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--stalled-client-timeout=2s", "--memory-limit=128MiB"]);
    let (client, url, runtime) =
        (member.client(), &member.client_url, Runtime::new().expect("threads"));
    fill(&client, 400, 20_000);
    let (mut paused, list) = runtime.block_on(async {
        let endpoint =
            Endpoint::from_shared(url.clone()).expect("a URL").initial_stream_window_size(65_535);
        let mut watch = WatchClient::new(endpoint.connect().await.expect("a connection"));
        let stream = watch.watch(tokio_stream::once(watch_from("k/", "k0", 1))).await;
        let list = Call::grpc(url, "KV/Range", &everything());
        // The load is that they pause for longer than the timeout.
        let paused = (stream.expect("a stream").into_inner(), list.open().await);
        tokio::time::sleep(Duration::from_secs(3)).await;
        paused
    });
    let stalled = "etcd_budget_limit_reached_total{limit=\"stalled-client\"}";
    assert!(!Scrape::of(url).has(stalled));

    // Each of these gets its turn only when an earlier one has made way.
    let lists = vec![Call::grpc(url, "KV/Range", &everything()); 200];
    let _unread = runtime.block_on(join_all(lists.into_iter().map(Call::open)));
    let line = member.process().wait_for_line(r#""limit":"stalled-client""#);
    assert!(line.contains(r#""remote":"127.0.0.1:"#), "{line}");
    runtime.block_on(async {
        // etcd's clients do not resume after a reset with CANCEL.
        let error = list.into_body().collect().await.expect_err("it has held a list for longest");
        assert!(!format!("{error:?}").contains("CANCEL"), "{error:?}");
        let mut events = 0;
        while events < 400 {
            events += paused.message().await.expect("no error").expect("a response").events.len();
        }
    });
}

#[test]
fn a_burst_of_large_writes_waits_for_memory() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=192MiB", "--unsafe-no-fsync"]);
    Runtime::new().expect("threads").block_on(async {
        let client = KvClient::new(stalled_clients::connect(&member.client_url).await);
        let write = txn([put("k", vec![7; 1_000_000])]);
        let writes = vec![(client, write); 200].into_iter();
        let writes = writes.map(async |(mut client, write)| client.txn(write).await.map(drop));
        try_join_all(writes).await.expect("no write is refused");
    });
    assert!(
        Scrape::of(&member.client_url).has("etcd_budget_limit_reached_total{limit=\"requests\"}")
    );
    assert!(take_peak_mib(&member) < 192);
}

#[test]
fn the_buffer_of_an_http1_connection_counts_after_a_large_request() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let body = format!(r#"{{"key":"dw==","value":"{}"}}"#, "A".repeat(1_000_000));
    let head =
        format!("POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", body.len());
    let mut socket =
        TcpStream::connect(member.client_url.trim_start_matches("http://")).expect("a connection");
    socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("a request");
    let mut status = [0; 12];
    socket.read_exact(&mut status).expect("a response");
    assert_eq!(&status, b"HTTP/1.1 200");
    assert!(used(&member, "streams") > 32768.0);
    drop(socket);
    eventually("a free buffer", || (used(&member, "streams") < 32768.0).then_some(()));
}

#[test]
fn entries_count_until_a_follower_has_acknowledged_them() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    // On a slow machine, the leader may close its stream to the follower before the metric is read.
    eventually("an entry in the pool", || {
        let leader = cluster.leader();
        let (leader, follower) =
            (&cluster.members[leader], cluster.members[(leader + 1) % 3].process());
        follower.pause();
        let put = leader.client().put("k", &"v".repeat(1_000_000));
        let held = used(leader, "replication");
        follower.signal(Signal::CONT);
        (put.is_ok() && held >= 1e6).then_some(())
    });
    cluster.members.iter().for_each(|member| {
        wait_for_metric(member, "etcd_budget_used_bytes{pool=\"replication\"}", 0.0);
    });
}

#[test]
fn a_websocket_message_without_room_gets_the_refusal() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--max-request-bytes=10000000"]);
    let put = |bytes| {
        let json = format!(r#"{{"key":"dw==","value":"{}"}}"#, "A".repeat(bytes));
        Call::http(&member.client_url, "/v3/kv/put", json).over_websocket()
    };
    Runtime::new().expect("threads").block_on(async {
        assert!(put(2_000_000).await.contains(r#""revision":"2""#));
        assert!(put(12_000_000).await.contains(REFUSAL));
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
        let mut watch = WatchClient::new(stalled_clients::connect(&member.client_url).await);
        let requests = tokio_stream::iter(["a", "b"].map(|key| watch_from(key, "", 0)));
        watch.watch(requests).await.expect("a stream").into_inner()
    });
    let mut next = || runtime.block_on(stream.message()).expect("no error").expect("a response");
    assert_eq!([next().cancel_reason, next().cancel_reason], ["", "etcdserver: too many watchers"]);
    let mut idle =
        TcpStream::connect(member.client_url.trim_start_matches("http://")).expect("a connection");
    member.client().with_deadline(PATIENCE).put("a", "").expect("a put on a third connection");
    idle.set_read_timeout(Some(PATIENCE)).expect("a socket");
    assert_eq!(idle.read_to_end(&mut Vec::new()).expect("it is closed"), 0);
    assert_eq!(next().events.len(), 1);
    let page = debug_page(&member);
    for pool in ["connections", "streams", "watchers"] {
        assert!(page.contains(&format!(" {pool}  127.0.0.1\n")), "{page}");
    }
    assert!(page.contains(" watchers  127.0.0.1:"), "{page}");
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
fn the_debug_page_shows_a_watch_that_replays_much() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    fill(&member.client(), 200, 20_000);
    let replay = Call::grpc(&member.client_url, "Watch/Watch", &watch_from("k/", "k0", 1));
    Runtime::new().expect("threads").block_on(replay.read(200 * 20_000)).expect("the events");
    let page = debug_page(&member);
    assert!(page.contains("Watch k/1"), "{page}");
}

#[test]
fn the_log_names_the_user_of_a_stalled_stream() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member =
        fixture.start(&["--stalled-client-timeout=1s", "--bcrypt-cost=4", "--memory-limit=128MiB"]);
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    fill(&client, 200, 20_000);
    enable_auth(&client, &["root"]);
    let list = Call::grpc(&member.client_url, "KV/Range", &everything());
    let lists = vec![list.with_metadata("token", log_in(&member, "root")); 200];
    let _unread = runtime.block_on(join_all(lists.into_iter().map(Call::open)));
    let line = eventually("a stalled client", || {
        member
            .process()
            .lines()
            .into_iter()
            .find(|line| line.contains(r#""limit":"stalled-client""#))
    });
    assert!(line.contains(r#""user":"root""#), "{line}");
}

#[test]
fn the_log_names_a_client_that_uses_all_streams_of_its_connection() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-concurrent-streams=20"]);
    let runtime = Runtime::new().expect("threads");
    let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
    let mut watch = WatchClient::new(runtime.block_on(endpoint.connect()).expect("a connection"));
    let mut open = || {
        runtime.block_on(watch.watch(tokio_stream::once(watch_from("k", "", 1)))).expect("a stream")
    };
    let _streams: Vec<_> = (0..19).map(|_| open()).collect();
    let series = "etcd_budget_limit_reached_total{limit=\"max-concurrent-streams\"}";
    assert!(!Scrape::of(&member.client_url).has(series));
    let _last = open();
    let logged = r#""limit":"max-concurrent-streams","remote":"127.0.0.1:"#;
    member.process().wait_for_line(logged);
}
