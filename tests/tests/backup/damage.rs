//! Missing, cut, changed and foreign objects are named, and the uploader makes up for them.

use std::fs;

use etcd_tests::wait::eventually;

use super::setup::{Setup, assert_fails, name};

#[test]
fn verify_and_restore_name_a_bad_object_and_say_how_far_they_get() {
    let mut setup = Setup::start(1);
    setup.upload(3);
    let damaged = setup.objects("changes").pop().expect("the object of revision 4");
    setup.upload(2);
    setup.member().kill();
    let other = fs::read(setup.objects("changes").pop().expect("an object")).expect("a file");
    let part = setup.objects("part").pop().expect("a base");
    for (object, reach) in [(damaged, "up to revision 3 "), (part, "restorable")] {
        let whole = fs::read(&object).expect("a file");
        let (last, cut) = whole.split_last().expect("some bytes");
        for (bytes, reason) in [
            (None, "is missing"),
            (Some(Vec::new()), "is cut"),
            (Some(cut.to_vec()), "is cut"),
            (Some([cut, &[!last]].concat()), "was changed"),
            (Some(other.clone()), "is foreign"),
            (Some(b"somebody else's file".to_vec()), "is foreign"),
        ] {
            bytes
                .map_or_else(|| fs::remove_file(&object), |it| fs::write(&object, it))
                .expect("a file");
            let problem = format!("{} {reason}", name(&object));
            assert_fails(setup.archive.run(&["verify"]), &[&problem, reach]);
            assert_fails(setup.archive.run(&["restore", "--dry-run"]), &[&problem, reach]);
            let earlier = setup.archive.run(&["restore", "--dry-run", "--to-revision=3"]);
            assert_eq!(earlier.is_ok(), name(&object).contains("changes"), "{earlier:?}");
        }
        fs::write(&object, whole).expect("a file");
        setup.archive.run(&["verify"]).expect("no problem");
    }
}

#[test]
fn a_restore_falls_back_to_an_earlier_base() {
    let mut setup = Setup::start(1);
    setup.upload(1);
    let (lost, aside) = (setup.objects("changes").pop().expect("one"), setup.directory.join("x"));
    setup.upload(1);
    setup.member().kill();
    // The uploader makes up for a missing object with a second base.
    fs::rename(&lost, &aside).expect("a file");
    setup.cluster.start_all();
    setup.upload(1);
    fs::rename(&aside, &lost).expect("a file");
    fs::write(&setup.objects("part")[1], "").expect("a file");
    assert_eq!(setup.archive.restored(&[]), setup.state());
}

#[test]
fn a_lost_directory_is_reported_and_an_empty_one_is_filled_again() {
    let setup = Setup::start(1);
    setup.upload(1);
    fs::rename(&setup.directory, setup.directory.with_extension("gone")).expect("a directory");
    setup.client().put("key", "").expect("a put");
    setup.wait_for_metric("etcd_backup_failures_total", 1.0);
    fs::create_dir(&setup.directory).expect("the member has not made it on its own disk");
    eventually("a new base", || {
        setup.upload(1);
        setup.objects("total").pop()
    });
    assert_eq!(setup.archive.restored(&[]), setup.state());
    setup.upload(1);
    assert_eq!(setup.metric("etcd_backup_gaps_total"), 1.0);
    assert_fails(setup.archive.run(&["verify", "--max-age=1h"]), &["has a gap"]);
}

#[test]
fn damage_that_a_merge_meets_is_a_gap_which_counts_once() {
    let mut setup = Setup::start(1);
    let revision = setup.upload(3);
    let damaged = setup.objects("changes").pop().expect("an object");
    let whole = fs::read(&damaged).expect("a file");
    let (last, cut) = whole.split_last().expect("some bytes");
    fs::write(&damaged, [cut, &[!last]].concat()).expect("a file");
    eventually("a gap", || {
        setup.upload(10);
        (setup.metric("etcd_backup_gap_timestamp_seconds") > 0.0).then_some(())
    });
    setup.archive.wait_for(setup.upload(1));
    assert_eq!(setup.archive.ranges()[0].1, 1..=revision - 1);
    let described = setup.archive.run(&["describe"]).expect("a timeline");
    assert!(described.contains(&format!("{} was changed", name(&damaged))), "{described}");

    setup.member().kill();
    setup.cluster.start_all();
    setup.member().process().wait_for_line("could not merge");
    let last = setup.upload(1);
    assert_eq!(setup.metric("etcd_backup_gaps_total"), 0.0);
    fs::write(&damaged, whole).expect("a file");
    assert_eq!(setup.archive.ranges()[0].1, 1..=last);
}
