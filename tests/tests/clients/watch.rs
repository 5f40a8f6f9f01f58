//! A watch gets each event once and in order.

#![expect(clippy::single_range_in_vec_init, reason = "events without a gap are one range")]

use std::ops::RangeInclusive;
use std::thread;

use etcd_proto::etcdserverpb::DeleteRangeRequest;
use etcd_tests::client_link::ClientLink;
use etcd_tests::drivers::Driver;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, Signal};

use super::comparison::{Case, Side, compare};

/// The revision of a new store's first write.
const FIRST: i64 = 2;
const WRITERS: usize = 20;

pub(super) fn a_watch_resumes_after_a_cut(case: Case) {
    resumes_after(case, |link, _| link.cut());
}

pub(super) fn a_watch_resumes_after_a_restart(case: Case) {
    resumes_after(case, |_, member| {
        member.stop(Signal::TERM);
        member.start_serving();
    });
}

/// The fault comes after the first event of 3 MB. etcd sends those in one response, which is within gRPC's
/// default limit. Beyond 1,000 revisions, some libraries lose events on etcd too.
fn resumes_after(case: Case, fault: fn(&ClientLink, &mut Member)) {
    const BACKLOG: usize = 300;
    let received = compare(case, |side| {
        let mut cluster = side.prepare(&ClusterConfig::loopback(1));
        let link = ClientLink::start(&mut cluster.members[0]);
        side.start(&mut cluster);
        let value = "v".repeat(10_000);
        let mut written =
            write(&cluster, BACKLOG, |client, key| client.put(key, &value).expect("a put"));
        let mut driver = watch(side, &cluster, FIRST);
        eventually("a first event", || driver.revisions().first().copied());
        fault(&link, &mut cluster.members[0]);
        link.speed_up();
        written.push(put(&cluster, "/watched/last"));
        received(&mut driver, &written)
    });
    assert_eq!(received, [0..=BACKLOG]);
}

/// Concurrent writes make a member send many small responses at once.
pub(super) fn a_watch_gets_each_event_of_a_burst(case: Case) {
    const BURST: usize = 400;
    let received = compare(case, |side| {
        let cluster = start(side);
        let mut driver = watch(side, &cluster, FIRST);
        let mut written = vec![put(&cluster, "/watched/first")];
        received(&mut driver, &written);
        written.extend(write(&cluster, BURST, |client, key| client.put(key, "").expect("a put")));
        received(&mut driver, &written)
    });
    assert_eq!(received, [0..=BURST]);
}

/// The events are small, but their previous values exceed gRPC's default limit of 4 MiB. Those of 1,000
/// revisions, which etcd sends at a time, do not.
pub(super) fn a_watch_gets_large_previous_values(case: Case) {
    const KEYS: usize = 1500;
    let received = compare(case, |side| {
        let cluster = start(side);
        let value = "v".repeat(3500);
        write(&cluster, KEYS, |client, key| client.put(key, &value).expect("a put"));
        let mut written = write(&cluster, KEYS, delete);
        let mut driver = watch(side, &cluster, written[0]);
        written.push(put(&cluster, "/watched/last"));
        received(&mut driver, &written)
    });
    assert_eq!(received, [0..=KEYS]);
}

fn start(side: &Side) -> Cluster {
    let mut cluster = side.prepare(&ClusterConfig::loopback(1));
    side.start(&mut cluster);
    cluster
}

fn watch(side: &Side, cluster: &Cluster, revision: i64) -> Driver {
    let mut driver = side.connect(cluster, "watcher");
    // A library that cannot make any call would only retry its watch.
    driver.run("get /absent");
    driver.run(&format!("watch /watched/ {revision}"));
    driver
}

fn put(cluster: &Cluster, key: &str) -> i64 {
    cluster.members[0].client().put(key, "").expect("a put")
}

fn delete(client: &Client, key: &str) -> i64 {
    let request = DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
    client.delete(request).expect("a delete").header.expect("a header").revision
}

/// Changes so many watched keys, with concurrent clients. Returns the revisions in order.
fn write(cluster: &Cluster, keys: usize, change: impl Fn(&Client, &str) -> i64 + Sync) -> Vec<i64> {
    let change = &change;
    let mut revisions: Vec<i64> = thread::scope(|scope| {
        let writers = (0..WRITERS).map(|writer| {
            let client = cluster.members[0].client();
            let names = (writer..keys).step_by(WRITERS).map(|it| format!("/watched/{it:04}"));
            scope.spawn(move || Vec::from_iter(names.map(|key| change(&client, &key))))
        });
        Vec::from_iter(writers).into_iter().flat_map(|it| it.join().expect("a writer")).collect()
    });
    revisions.sort_unstable();
    revisions
}

/// Waits for the event of the last write, and returns the runs of consecutive writes whose events
/// have arrived. Writes are counted from 0, since a neighbour leaves gaps in their revisions.
fn received(driver: &mut Driver, written: &[i64]) -> Vec<RangeInclusive<usize>> {
    let last = written.last().expect("a write");
    eventually("the last event", || driver.revisions().contains(last).then_some(()));
    let number = |revision| written.binary_search(revision).expect("an event of an own write");
    let numbers = Vec::from_iter(driver.revisions().iter().map(number));
    let runs = numbers.chunk_by(|earlier, later| earlier + 1 == *later);
    runs.map(|run| run[0]..=run[run.len() - 1]).collect()
}
