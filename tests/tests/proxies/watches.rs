//! Watchers share watches, and each gets each event once.

use super::setup::{grpc_proxy, proxy_metric, single, wait_for_watchers};
use super::watch_stream::{WatchStream, revisions};
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{CompactionRequest, WatchCancelRequest, WatchProgressRequest};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape, Signal};

#[test]
fn a_thousand_watchers_of_one_key_are_one_watch_at_the_member() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let mut streams = [(); 20].map(|()| WatchStream::open(&proxy, &[]));
    for stream in &mut streams {
        (0..50).for_each(|id| assert_eq!(stream.create("k", 0).watch_id, id));
    }
    wait_for_watchers(&cluster, 1);
    assert_eq!(proxy_metric(&proxy, "watchers_coalescing"), 999.0);
    let revision = proxy.client().put("k", "v").unwrap();
    for stream in &mut streams {
        let responses = (0..50).map(|_| stream.next().unwrap());
        let mut seen: Vec<_> = responses.map(|it| (it.watch_id, revisions(&it))).collect();
        seen.sort();
        assert_eq!(seen, (0..50).map(|id| (id, vec![revision])).collect::<Vec<_>>());
    }
    assert_eq!(proxy_metric(&proxy, "events_coalescing"), 999.0);
    drop(streams);
    wait_for_watchers(&cluster, 0);
    assert_eq!(proxy_metric(&proxy, "watchers_coalescing"), 0.0);
}

#[test]
fn no_event_is_missed_or_repeated_when_members_die() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let proxy = grpc_proxy(&cluster, &[]);
    let client = proxy.client();
    let put = || eventually("a put", || client.put("k", "v").ok());
    let mut streams = Vec::new();
    for signal in [Signal::KILL, Signal::TERM] {
        let mut stream = WatchStream::open(&proxy, &[]);
        let created_at = stream.create("k", 0).header.unwrap().revision;
        streams.push((stream, created_at));
        let watched = wait_for_watchers(&cluster, 1);
        put();
        std::thread::scope(|scope| {
            scope.spawn(|| [(); 50].map(|()| put()));
            cluster.members[watched].stop(signal);
        });
        cluster.members[watched].start_serving();
    }
    let mut late = WatchStream::open(&proxy, &[]);
    late.create("k", 2);
    streams.push((late, 1));
    let last = put();
    for (stream, created_at) in &mut streams {
        assert_eq!(stream.revisions_until(last), Vec::from_iter(*created_at + 1..=last));
    }
    wait_for_watchers(&cluster, 1);
}

#[test]
fn a_stalled_watcher_delays_no_other_and_later_gets_every_event_or_the_compaction() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let [mut fast, mut stalled, mut compacted] = [(); 3].map(|()| {
        let mut stream = WatchStream::open(&proxy, &[]);
        stream.create("k", 0);
        stream
    });
    // Far more than the windows, the buffers and the proxy's log hold.
    let (client, value) = (cluster.members[0].client(), "v".repeat(256 << 10));
    for revision in 2..=100 {
        client.put("k", &value).unwrap();
        assert_eq!(fast.revisions_until(revision), [revision]);
    }
    assert_eq!(stalled.revisions_until(100), Vec::from_iter(2..=100));
    wait_for_watchers(&cluster, 1);
    client.compact(CompactionRequest { revision: 100, physical: true }).unwrap();
    let mut seen = Vec::new();
    let end = loop {
        let response = compacted.next().unwrap();
        seen.extend(revisions(&response));
        if response.canceled {
            break response;
        }
    };
    assert_eq!((Vec::from_iter((2..).take(seen.len())), end.compact_revision), (seen, 100));
    client.put("k", "v").unwrap();
    assert_eq!([fast.revisions_until(101), stalled.revisions_until(101)], [[101], [101]]);
}

#[test]
fn a_watch_that_nobody_reads_is_closed_and_resumed() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stalled = WatchStream::open(&proxy, &[]);
    stalled.create("k", 0);
    let (client, value) = (cluster.members[0].client(), "v".repeat(256 << 10));
    let last = [(); 100].map(|()| client.put("k", &value).unwrap())[99];
    wait_for_watchers(&cluster, 0);
    assert_eq!(stalled.revisions_until(last), Vec::from_iter(2..=last));
}

#[test]
fn progress_comes_after_exactly_the_events_up_to_its_revision() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stream = WatchStream::open(&proxy, &[]);
    for key in ["a", "b", "quiet"] {
        stream.create(key, 0);
    }
    let client = cluster.members[0].client();
    let (mut seen, mut progress) = (Vec::new(), 0);
    std::thread::scope(|scope| {
        scope
            .spawn(|| (0..200).for_each(|turn| _ = client.put(["a", "b"][turn % 2], "v").unwrap()));
        while progress < 201 {
            stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            progress = loop {
                let response = stream.next().unwrap();
                seen.extend(revisions(&response));
                if response.watch_id == -1 {
                    break response.header.unwrap().revision;
                }
            };
            seen.sort();
            assert_eq!(seen, Vec::from_iter(2..=progress));
        }
    });
}

#[test]
fn a_client_that_resumes_after_the_revision_of_each_header_gets_every_event() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let client = cluster.members[0].client();
    let value = "v".repeat(100_000);
    let written = [(); 40].map(|()| client.put("k", &value).unwrap());
    for server in [&cluster.members[0], &proxy] {
        let mut seen = Vec::new();
        let mut start = written[0];
        while start <= written[39] {
            let mut stream = WatchStream::open(server, &[]);
            assert_eq!(stream.create("k", start).header.unwrap().revision, written[39]);
            let response = stream.next().unwrap();
            seen.extend(revisions(&response));
            start = response.header.unwrap().revision + 1;
        }
        assert_eq!(seen, written);
    }
}

#[test]
fn a_library_that_resumes_from_created_gets_the_revision_before_its_start() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let client = cluster.members[0].client();
    assert_eq!([(); 4].map(|()| client.put("other", "v").unwrap()), [2, 3, 4, 5]);
    for server in [&cluster.members[0], &proxy] {
        for (user_agent, expected) in [
            ("grpc-node-js/1.14.0", [0, 2, 4, 5, 5, 5]),
            ("grpc-java-netty/1.76.0", [0, 2, 4, 5, 5, 5]),
            ("grpc-go/1.80.0", [5; 6]),
        ] {
            let mut stream = WatchStream::open(server, &[("user-agent", user_agent)]);
            let created = [1, 3, 5, 6, 100, 0].map(|start| stream.create("k", start));
            let revisions = created.map(|response| response.header.unwrap().revision);
            assert_eq!(revisions, expected, "{user_agent} at {}", server.name);
        }
    }
}

#[test]
fn a_watcher_that_no_member_takes_is_not_confirmed() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--max-watchers=1"));
    let proxy = grpc_proxy(&cluster, &[]);
    cluster.members[0].client().put("k", "v").unwrap();
    let mut other = WatchStream::open(&cluster.members[0], &[]);
    assert!(!other.create("other", 0).canceled);
    let mut stream = WatchStream::open(&proxy, &[]);
    assert_eq!(stream.create("k", 2).cancel_reason, "etcdserver: too many watchers");
}

#[test]
fn a_watcher_that_starts_during_writes_gets_all_events_after_its_header() {
    let cluster = single();
    let (proxy, client) = (grpc_proxy(&cluster, &[]), cluster.members[0].client());
    std::thread::scope(|scope| {
        let watching = scope.spawn(|| {
            for _ in 0..30 {
                let written = client.put("k", "v").unwrap();
                let mut stream = WatchStream::open(&proxy, &[]);
                let start = stream.create("k", 0).header.unwrap().revision + 1;
                assert!(start > written);
                let seen = stream.revisions_until(start + 2);
                assert_eq!(seen, Vec::from_iter((start..).take(seen.len())));
            }
        });
        while !watching.is_finished() {
            client.put("k", "v").unwrap();
        }
    });
}

#[test]
fn a_watch_leaves_a_member_that_is_cut_off_from_the_others() {
    let cluster = Cluster::start(&ClusterConfig::namespaces());
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stream = WatchStream::open(&proxy, &[]);
    stream.create("k", 0);
    let watched = wait_for_watchers(&cluster, 1);
    network.drop_inbound(watched);
    let client = cluster.members[(watched + 1) % 3].client();
    let revision = eventually("a put", || client.put("k", "v").ok());
    assert_eq!(stream.revisions_until(revision), Vec::from_iter(2..=revision));
}

#[test]
fn watchers_of_different_keys_share_one_stream_once_they_have_caught_up() {
    let cluster = single();
    let (proxy, member) = (grpc_proxy(&cluster, &[]), &cluster.members[0]);
    let mut stream = WatchStream::open(&proxy, &[]);
    let first = member.client().put("k0", "v").unwrap();
    (0..600).for_each(|number| stream.ask(&format!("k{number}"), number % 2 * first));
    assert!((0..600).all(|id| stream.next().is_ok_and(|it| it.created && it.watch_id == id)));
    wait_for_watchers(&cluster, 600);
    let streams = || Scrape::of(&member.client_url).value("etcd_debugging_mvcc_watch_stream_total");
    eventually("one stream", || (streams() == 1.0).then_some(()));
    stream.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 7 }));
    assert!(stream.next().unwrap().canceled);
    wait_for_watchers(&cluster, 599);
    let last = ["k7", "k8"].map(|key| member.client().put(key, "v").unwrap())[1];
    assert_eq!(stream.revisions_until(last), [last]);
    drop(stream);
    eventually("no stream", || (streams() == 0.0).then_some(()));
}

fn events_until_created(stream: &mut WatchStream) -> Vec<i64> {
    let responses = std::iter::repeat_with(|| stream.next().expect("a response"));
    responses.take_while(|it| !it.created).flat_map(|it| revisions(&it)).collect()
}

#[test]
fn watches_that_join_the_shared_stream_during_writes_get_each_event_once() {
    const KEYS: i64 = 40;
    let mut cluster = single();
    let (proxy, client) = (grpc_proxy(&cluster, &[]), cluster.members[0].client());
    let mut stream = WatchStream::open(&proxy, &[]);
    let put = |number| eventually("a put", || client.put(&format!("k{number}"), "v").ok());
    let mut seen = Vec::new();
    let last = std::thread::scope(|scope| {
        let writers = [0, 1].map(|half| {
            scope.spawn(move || (0..400).map(|turn| put((2 * turn + half) % KEYS)).max())
        });
        for number in 0..KEYS {
            stream.ask(&format!("k{number}"), 2);
            seen.extend(events_until_created(&mut stream));
        }
        cluster.members[0].stop(Signal::KILL);
        cluster.members[0].start_serving();
        writers.map(|writer| writer.join().unwrap()).into_iter().max().flatten().unwrap()
    });
    let last = last.max(put(0));
    while (seen.len() as i64) < last - 1 {
        seen.extend(revisions(&stream.next().unwrap()));
    }
    seen.sort();
    assert_eq!(seen, Vec::from_iter(2..=last));
}

#[test]
fn an_event_that_is_too_large_ends_only_the_calls_of_its_watchers() {
    let cluster = single();
    let (proxy, client) =
        (grpc_proxy(&cluster, &["--max-recv-bytes=9000"]), cluster.members[0].client());
    let [mut large, mut small] = ["large", "small"].map(|key| {
        let mut stream = WatchStream::open(&proxy, &[]);
        stream.create(key, 0);
        stream
    });
    client.put("large", &"v".repeat(10_000)).unwrap();
    let revision = client.put("small", "v").unwrap();
    assert_eq!(large.next().unwrap_err().code(), tonic::Code::ResourceExhausted);
    assert_eq!(small.revisions_until(revision), [revision]);
}
