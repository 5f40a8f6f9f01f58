//! An upload that arrives after its leader's death does not cost the latest state.

use etcd_tests::backup::VersionedBucket;
use etcd_tests::wait::eventually;

use super::setup::Setup;

/// Returns the number of bases in the end.
fn restore_after_a_late_upload(bucket: &VersionedBucket) -> usize {
    let mut setup = Setup::prepare(1);
    setup.archive = bucket.archive();
    bucket.archive().configure(setup.member(), "10ms");
    setup.cluster.start_all();
    let timeline = setup.archive.wait_for(1);
    setup.upload(1);

    bucket.with(|it| it.delayed_puts = Some(Default::default()));
    setup.client().put("key", "in the late upload").expect("a put");
    eventually("an upload", || {
        bucket.with(|it| it.delayed_puts.as_ref()?.first_key_value().map(drop))
    });
    setup.client().put("key", "only in the next leader's").expect("a put");
    setup.member().kill();
    let late = bucket.with(|it| it.delayed_puts.take()).expect("it was set");
    setup.cluster.start_all();
    let revision = setup.upload(2);
    // The change of the leader alone costs no state, and raises no alert.
    assert_eq!(setup.archive.ranges(), [(timeline, 1..=revision)]);
    assert_eq!(setup.metric("etcd_backup_gaps_total"), 0.0);

    bucket.with(|it| it.deliver(&late));
    setup.upload(1);
    eventually("the latest state", || setup.archive.run(&["restore", "--dry-run"]).ok());
    assert_eq!(setup.archive.restored(&[]), setup.state());
    bucket.with(|it| it.objects("total").len())
}

#[test]
fn without_conditional_puts_a_new_leader_uploads_a_base() {
    let bucket = VersionedBucket::start();
    bucket.with(|it| it.ignores_conditions = true);
    assert_eq!(restore_after_a_late_upload(&bucket), 2);
}

#[test]
fn with_conditional_puts_it_needs_none() {
    assert_eq!(restore_after_a_late_upload(&VersionedBucket::start()), 1);
}
