//! An undo never fills the quota, which would stop all writes.

use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Signal};

use super::{contents, etcdctl, fill};

#[test]
fn an_undo_that_does_not_fit_writes_nothing_until_the_quota_is_raised() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--quota-backend-bytes=2200000"]);
    let (client, etcdctl) = (member.client(), etcdctl(&member));
    fill(&client);
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    let undo = ["undo", "--prefix", "k/", "--to-revision=13", "--yes"];
    let error = etcdctl.fail(&undo);
    assert_eq!(contents(&client).len(), 0, "{error}");
    assert!(
        error.contains("Raise --quota-backend-bytes") && error.contains("Do not compact"),
        "{error}"
    );
    client.put("other", "").expect("the cluster still takes writes");
    etcdctl.succeed(&["undo", "--prefix", "k/0/", "--to-revision=13", "--yes"]);

    member.stop(Signal::TERM);
    member.set_flag("--quota-backend-bytes", "3000000");
    let client = member.start_serving();
    etcdctl.succeed(&undo);
    assert!(contents(&client) == before);
}
