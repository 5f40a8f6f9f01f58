//! What `etcdctl doctor` finds about keyspaces.

use std::thread;

use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_tests::Fixture;
use etcd_tests::keyspaces::FLAGS;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;

use super::{add_tenant, change, enable_auth, login, run};

#[test]
fn doctor_finds_a_closed_keyspace_and_a_history_that_will_not_fit() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--auto-compaction-retention=100000h", FLAGS[1]]);
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    let doctor =
        || run(&member, "root", "doctor --interval=100ms -w=json", "").unwrap_or_else(|it| it);
    assert!(!doctor().contains("keyspace-"), "{}", doctor());

    let ann = login(&member, "ann");
    eventually("a finding about the history", || {
        thread::scope(|scope| {
            let visit = scope.spawn(doctor);
            while !visit.is_finished() {
                ann.put("k", &"v".repeat(1000)).expect("a put");
            }
            visit.join().expect("a report").contains("keyspace-history").then_some(())
        })
    });
    change(&member, "/a/", Action::Close(pb::KeyspaceClosure::default()));
    assert!(doctor().contains("keyspace-closed"), "{}", doctor());
}
