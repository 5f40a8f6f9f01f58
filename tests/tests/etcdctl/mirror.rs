//! `make-mirror` between two members.

use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Member, Scrape, Signal};

use super::export::{compact, etcdctl, fill};

fn count(member: &Member) -> usize {
    member.client().get_prefix("k/").expect("a range").len()
}

#[test]
fn a_compaction_of_the_source_does_not_end_a_slow_copy() {
    let fixtures = [Fixture::new(), Fixture::new()];
    let [source, destination] = fixtures.each_ref().map(|fixture| fixture.start(&[]));
    let client = source.client();
    fill(&client, 2500, 10);
    destination.process().pause();
    let command = ["make-mirror", "--prefix=k/", "--keepalive-time=0", &destination.client_url];
    let mirror = etcdctl(&source).spawn(&command);
    eventually("the mirror has read all keys, and watches", || {
        (Scrape::of(&source.client_url).value("etcd_debugging_mvcc_watcher_total") == 1.0)
            .then_some(())
    });
    compact(&client);
    client.put("k/later", "").expect("a put");
    destination.process().signal(Signal::CONT);
    eventually("all keys are copied", || {
        (mirror.has_exited() || count(&destination) == 2501).then_some(())
    });
    assert_eq!(count(&destination), 2501, "{:?}", mirror.lines());
    // Each of two pages takes eight txns, the third four, and the later key one.
    assert_eq!(destination.client().put("other", "").expect("a put"), 1 + 8 + 8 + 4 + 1 + 1);
}

#[test]
fn a_destination_with_lower_limits_gets_all_keys() {
    let fixtures = [Fixture::new(), Fixture::new()];
    let source = fixtures[0].start(&[]);
    let destination = fixtures[1].start(&["--max-txn-ops=20", "--max-request-bytes=4000"]);
    fill(&source.client(), 200, 10);
    for key in ["k/large/1", "k/large/2"] {
        source.client().put(key, &"v".repeat(3900)).expect("a put");
    }
    let mirror = etcdctl(&source).spawn(&["make-mirror", "--prefix=k/", &destination.client_url]);
    eventually("all keys are copied", || {
        (mirror.has_exited() || count(&destination) == 202).then_some(())
    });
    assert_eq!(count(&destination), 202, "{:?}", mirror.lines());
}

#[test]
fn each_object_of_kubernetes_gets_its_own_revision() {
    let fixtures = [Fixture::new(), Fixture::new()];
    let [source, destination] = fixtures.each_ref().map(|fixture| fixture.start(&[]));
    let client = source.client();
    for at in 0..3 {
        client.put(&format!("k/secrets/prod/{at}"), "k8s:enc:aescbc:v1:key:").expect("a put");
        client.put(&format!("k/secrets/plain/{at}"), "no object").expect("a put");
    }
    let command = ["make-mirror", "--prefix=k/", "--dest-prefix=k/copy/", &destination.client_url];
    let mirror = etcdctl(&source).spawn(&command);
    let revision_with = |keys: usize| {
        eventually("the mirror has caught up", || (count(&destination) == keys).then_some(()));
        destination.client().status().expect("a status").header.expect("a header").revision
    };
    assert_eq!(revision_with(6), 1 + 3 + 1);
    client.delete_prefix("k/").expect("a deletion");
    assert_eq!(revision_with(0), 1 + 2 * (3 + 1));
    eventually("the mirror warns", || {
        mirror.lines().iter().any(|line| line.contains("bound to their names")).then_some(())
    });
}
