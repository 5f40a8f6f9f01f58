//! A watch gets each event once and in order.

#![expect(clippy::single_range_in_vec_init, reason = "revisions without a gap are one range")]

use std::ops::RangeInclusive;
use std::thread;

use etcd_tests::client_link::ClientLink;
use etcd_tests::drivers::{Driver, Library};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, Signal};

use super::comparison::{Side, compare};

/// The revision of a new store's first write.
const FIRST: i64 = 2;
const WRITERS: i64 = 20;

pub(super) fn a_watch_resumes_after_a_cut(library: Library) {
    resumes_after(library, |link, _| link.cut());
}

pub(super) fn a_watch_resumes_after_a_restart(library: Library) {
    resumes_after(library, |_, member| {
        member.stop(Signal::TERM);
        member.start_serving();
    });
}

/// The fault comes after the first event of 3 MB. etcd sends those in one response, which is within gRPC's
/// default limit. Beyond 1,000 revisions, some libraries lose events on etcd too.
fn resumes_after(library: Library, fault: fn(&ClientLink, &mut Member)) {
    const BACKLOG: i64 = 300;
    let received = compare(library, |side| {
        let mut cluster = side.prepare(&ClusterConfig::loopback(1));
        let link = ClientLink::start(&mut cluster.members[0]);
        cluster.start_all();
        let value = "v".repeat(10_000);
        write(&cluster, BACKLOG, |client, key| client.put(key, &value).expect("a put"));
        let mut driver = watch(side, &cluster, FIRST);
        eventually("a first event", || driver.revisions().first().copied());
        fault(&link, &mut cluster.members[0]);
        link.speed_up();
        let last = cluster.members[0].client().put("/watched/last", "").expect("a put");
        received_until(&mut driver, last)
    });
    assert_eq!(received, [FIRST..=FIRST + BACKLOG]);
}

/// Concurrent writes make a member send many small responses at once.
pub(super) fn a_watch_gets_each_event_of_a_burst(library: Library) {
    const BURST: i64 = 400;
    let received = compare(library, |side| {
        let cluster = start(side);
        let mut driver = watch(side, &cluster, FIRST);
        cluster.members[0].client().put("/watched/first", "").expect("a put");
        received_until(&mut driver, FIRST);
        write(&cluster, BURST, |client, key| client.put(key, "").expect("a put"));
        received_until(&mut driver, FIRST + BURST)
    });
    assert_eq!(received, [FIRST..=FIRST + BURST]);
}

/// The events are small, but their previous values exceed gRPC's default limit of 4 MiB. Those of 1,000
/// revisions, which etcd sends at a time, do not.
pub(super) fn a_watch_gets_large_previous_values(library: Library) {
    const KEYS: i64 = 1500;
    let last = FIRST + 2 * KEYS;
    let received = compare(library, |side| {
        let cluster = start(side);
        let value = "v".repeat(3500);
        write(&cluster, KEYS, |client, key| client.put(key, &value).expect("a put"));
        write(&cluster, KEYS, |client, key| client.delete_prefix(key).expect("a delete"));
        let mut driver = watch(side, &cluster, FIRST + KEYS);
        cluster.members[0].client().put("/watched/last", "").expect("a put");
        received_until(&mut driver, last)
    });
    assert_eq!(received, [FIRST + KEYS..=last]);
}

fn start(side: &Side) -> Cluster {
    let mut cluster = side.prepare(&ClusterConfig::loopback(1));
    cluster.start_all();
    cluster
}

fn watch(side: &Side, cluster: &Cluster, revision: i64) -> Driver {
    let mut driver = side.connect(cluster, "watcher");
    // A library that cannot make any call would only retry its watch.
    driver.run("get /absent");
    driver.run(&format!("watch /watched/ {revision}"));
    driver
}

/// Changes so many watched keys, with concurrent clients.
fn write(cluster: &Cluster, keys: i64, change: impl Fn(&Client, &str) -> i64 + Sync) {
    let url = &cluster.members[0].client_url;
    let change = &change;
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || {
                let client = Client::new(url);
                for number in (writer..keys).step_by(WRITERS as usize) {
                    change(&client, &format!("/watched/{number:04}"));
                }
            });
        }
    });
}

/// Waits for the event of a revision, and returns the runs of consecutive revisions that have arrived.
fn received_until(driver: &mut Driver, last: i64) -> Vec<RangeInclusive<i64>> {
    eventually("the last event", || driver.revisions().contains(&last).then_some(()));
    let runs = driver.revisions().chunk_by(|earlier, later| earlier + 1 == *later);
    runs.map(|run| run[0]..=run[run.len() - 1]).collect()
}
