//! Merges and expiry keep every promised state, also after a kill and with a wrong clock.

use std::fs;

use etcd_tests::random::{rounds, usual_or_full};
use etcd_tests::torture::preload;
use etcd_tests::wait::eventually;

use super::setup::{Setup, assert_fails, now};

const YEAR_SECONDS: i64 = 365 * 24 * 3600;

#[test]
fn small_objects_are_merged_and_an_interrupted_merge_is_finished() {
    let mut setup = Setup::start(1);
    setup.upload(5);
    let early = setup.state();
    let input = setup.objects("changes").pop().expect("an object");
    let bytes = fs::read(&input).expect("a file");
    setup.upload(30);
    // A new leader merges at once. The second one finds what a kill before the deletions leaves.
    for _ in 0..2 {
        setup.member().kill();
        fs::write(&input, &bytes).expect("a file");
        setup.archive.run(&["verify"]).expect("no problem");
        assert_eq!(setup.archive.restored(&["--to-revision=6"]), early);
        setup.cluster.start_all();
        eventually("a merge", || (!input.exists()).then_some(()));
    }
    assert_eq!(setup.archive.restored(&[]), setup.state());
}

#[test]
fn kills_during_bases_and_expiry_cost_neither_the_last_state_nor_a_foreign_object() {
    let mut setup = Setup::start(1);
    let first = setup.objects("total").remove(0);
    let foreign = [setup.directory.join("notes"), first.with_extension("copy")];
    foreign.iter().for_each(|path| fs::write(path, "not ours").expect("a file"));
    setup.member().set_flag("--backup-retention", "10ms,was=14d");
    for round in 0..rounds(usual_or_full(4, 50)) {
        let revision = setup.upload(1 + round % 5);
        setup.member().kill();
        let output = setup.archive.run(&["restore", "--dry-run"]).expect("a restorable state");
        assert!(output.contains(&format!("restore revision {revision} ")), "{output}");
        setup.cluster.start_all();
    }
    eventually("an expiry", || (setup.upload(1) > 0 && !first.exists()).then_some(()));
    let state = setup.state();
    setup.member().kill();
    assert_eq!(setup.archive.restored(&[]), state);
    assert!(foreign.iter().all(|path| path.exists()));
    assert_fails(setup.archive.run(&["verify"]), &[".copy\" is foreign"]);
}

#[test]
fn a_shorter_retention_deletes_nothing_until_it_is_confirmed() {
    let mut setup = Setup::start(1);
    let first = setup.objects("total").remove(0);
    setup.upload(1);
    setup.member().kill();
    setup.member().set_flag("--backup-retention", "10ms");
    setup.cluster.start_all();
    let line = setup.member().process().wait_for_line("will delete history");
    assert!(line.contains("--backup-retention=10ms,was=14d"), "{line}");
    setup.upload(30);
    assert_eq!(setup.objects("total"), std::slice::from_ref(&first));
    assert_fails(setup.archive.run(&["verify", "--max-age=1h"]), &["shrinks to 10ms"]);
    setup.member().kill();
    setup.member().set_flag("--backup-retention", "10ms,was=14d");
    setup.cluster.start_all();
    eventually("an expiry", || (setup.upload(1) > 0 && !first.exists()).then_some(()));
    assert_eq!(setup.metric("etcd_backup_gaps_total"), 0.0, "an expiry is no loss");
}

#[test]
fn a_wrong_clock_expires_nothing_and_leaves_right_times_restorable() {
    let mut setup = Setup::prepare(1);
    let clock = preload::install(&mut setup.cluster, None).remove(0);
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    // Only a later write with a right time shows that none with a wrong one came before the moment.
    let moment = || ((setup.upload(1), now()), setup.upload(1)).0;
    let mut moments = vec![moment()];
    let offsets = [YEAR_SECONDS, 0, -YEAR_SECONDS, 0, -7200, 0, 7200, 0];
    for (bases, offset) in [2, 3, 4, 5, 6, 6, 6, 7].into_iter().zip(offsets) {
        clock.set_offset(offset);
        setup.upload(1);
        eventually("a base", || (setup.objects("total").len() >= bases).then_some(()));
        moments.extend((offset == 0).then(moment));
    }
    for (revision, time) in moments {
        let output = setup.archive.run(&["restore", "--dry-run", "--to-time", &time]);
        assert!(output.expect("a state").contains(&format!("restore revision {revision} ")));
    }
}
