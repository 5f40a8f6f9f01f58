//! The order in which requests are served while lists have filled their pool.

use super::calls::{Call, enable_auth, everything, fill, log_in};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Fixture, Member, Scrape, WatchRecorder, http_client};
use futures_util::future::try_join_all;
use http::Response;
use hyper::body::Incoming;
use pb::kv_client::KvClient;
use std::sync::mpsc;
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

const WAITING: &str = "etcd_budget_waiting{pool=\"lists\"}";
const KEYS: usize = 400;
const VALUE_BYTES: usize = 20_000;

/// Lists that nobody reads.
struct UnreadLists {
    admitted: Vec<Response<Incoming>>,
    /// Keeps those that are admitted later.
    _later: mpsc::Receiver<Response<Incoming>>,
}

/// Opens more lists than the pool has room for.
fn fill_pool(member: &Member, runtime: &Runtime, list: Call) -> UnreadLists {
    const LISTS: usize = 300;
    let ((sender, later), mut unread) = (mpsc::channel(), Vec::new());
    for (list, sender) in vec![(list, sender); LISTS] {
        runtime.spawn(async move { sender.send(list.open().await) });
    }
    let waiting = eventually("all lists", || {
        unread.extend(later.try_iter());
        let waiting = Scrape::of(&member.client_url).value(WAITING) as usize;
        (waiting + unread.len() == LISTS).then_some(waiting)
    });
    assert!(waiting > LISTS / 2, "only {waiting} wait");
    UnreadLists { admitted: unread, _later: later }
}

#[test]
fn the_list_of_one_user_passes_the_many_of_another() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[
        "--memory-limit=128MiB",
        "--stalled-client-timeout=0",
        "--bcrypt-cost=4",
        "--enable-pprof",
    ]);
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    fill(&client, KEYS, VALUE_BYTES);
    enable_auth(&client, &["root", "flood"]);
    let list = Call::grpc(&member.client_url, "KV/Range", &everything());
    let [flood, other] =
        ["flood", "root"].map(|user| list.clone().with_metadata("token", log_in(&member, user)));
    let root_token = log_in(&member, "root");
    let lists = fill_pool(&member, &runtime, flood);
    let other = runtime.spawn(other.read(usize::MAX));
    eventually("the list of the other user", || {
        let url = format!("{}/debug/memory", member.client_url);
        let page = http_client::request("GET", &url, &[("Authorization", &root_token)]);
        page.expect("a page").body.contains(" lists  root\n").then_some(())
    });
    // The next lists of the flood stay unread too, and fill the pool again.
    drop(lists.admitted);
    assert!(runtime.block_on(other).expect("no panic") > Some(KEYS * VALUE_BYTES));
}

#[test]
fn lists_wait_in_a_long_queue_until_there_is_room() {
    if !server_is_ours() {
        return;
    }
    const MORE: usize = 1100;
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=160MiB", "--stalled-client-timeout=0"]);
    let (url, runtime) = (&member.client_url, Runtime::new().expect("threads"));
    fill(&member.client(), KEYS, VALUE_BYTES);
    let lists = fill_pool(&member, &runtime, Call::grpc(url, "KV/Range", &everything()));
    let client = runtime.block_on(Endpoint::from_shared(url.clone()).expect("a URL").connect());
    let client = KvClient::new(client.expect("a connection"));
    let list = |mut client: KvClient<_>| async move {
        client
            .range(pb::RangeRequest { revision: 2, count_only: true, ..everything() })
            .await
            .map(drop)
    };
    let more = runtime.spawn(try_join_all(vec![client; MORE].into_iter().map(list)));
    eventually("a long queue", || (Scrape::of(url).value(WAITING) >= MORE as f64).then_some(()));
    drop(lists);
    runtime.block_on(more).expect("no panic").expect("no list is refused");
}

#[test]
fn what_a_cluster_needs_to_live_passes_the_lists_that_wait() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--stalled-client-timeout=0"]);
    let (client, url) = (member.client().with_deadline(PATIENCE), &member.client_url);
    fill(&client, 800, 20_000);
    let (runtime, list) =
        (Runtime::new().expect("threads"), Call::grpc(url, "KV/Range", &everything()));
    // No list is read, so the pool stays full.
    for list in vec![list; 10] {
        runtime.spawn(async move {
            let mut unread = Vec::new();
            loop {
                unread.push(list.clone().open().await);
            }
        });
    }
    eventually("lists that wait", || {
        (Scrape::of(url).value("etcd_budget_waiting{pool=\"lists\"}") > 0.0).then_some(())
    });
    let events = WatchRecorder::default();
    runtime.spawn(events.clone().watch(vec![url.clone()], "w/"));
    let lease = client.grant(0, 600).expect("a lease");
    let revision = client.put_leased("w/1", "v", lease).expect("a put");
    assert_eq!(client.keep_alive(lease), Ok(600));
    assert_eq!(client.get_prefix("w/").expect("a small read").len(), 1);
    eventually("an event", || (events.revision() == revision).then_some(()));
    let health = http_client::request("GET", &format!("{url}/health"), &[]).expect("a response");
    assert_eq!(health.status, 200);
    assert_eq!(client.alarm(pb::AlarmRequest::default()).expect("a list").alarms, []);
    client.delete_prefix("k/1").expect("a delete");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    client.defragment().expect("a defragmentation");
}
