//! A restore gives the state that was asked for, the same on every host, or fails.

use etcd_tests::backup::{Archive, State};
use etcd_tests::torture::preload;
use etcd_tests::wait::eventually;
use etcd_tests::{Member, Signal};

use super::setup::{Setup, assert_fails};

/// The flags from `--timeline` on of the command that a dry run prints.
fn exact_target(archive: &Archive, arguments: &[&str]) -> Vec<String> {
    let output = archive.command(&[&["restore", "--dry-run"], arguments].concat()).output();
    let text = String::from_utf8(output.expect("etcdutl").stderr).expect("text");
    let words = text.split_whitespace().skip_while(|it| !it.starts_with("--timeline="));
    words.take_while(|it| it.starts_with("--")).map(str::to_owned).collect()
}

fn words(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

#[test]
fn an_idle_cluster_is_told_from_a_backup_that_has_ended() {
    let mut setup = Setup::prepare(1);
    let clock = preload::install(&mut setup.cluster, None).remove(0);
    clock.set_offset(-3 * 3600);
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    setup.upload(2);
    let archive = setup.archive.clone();
    let restore = |age| archive.run(&["restore", "--dry-run", "--to-time", age]);
    assert_fails(restore("2h"), &["complete only until", "revision 3 "]);
    assert_fails(setup.archive.run(&["verify", "--max-age=2h"]), &["complete only"]);

    super::clocks::rest_until(&mut setup, &clock, -90 * 60);
    let output = eventually("a heartbeat", || restore("2h").ok());
    assert!(output.contains("restore revision 3 "), "{output}");
    setup.archive.run(&["verify", "--max-age=2h"]).expect("no problem");
    clock.set_offset(-3600);
    eventually("the next heartbeat", || archive.run(&["verify", "--max-age=80m"]).ok());
    for flag in ["--max-age=0", "--max-age=-5m"] {
        assert_fails(setup.archive.run(&["verify", flag]), &["must be positive"]);
    }
    assert_fails(restore("0s"), &["complete only until"]);
    let accepted = exact_target(&setup.archive, &["--to-time=0s"]);
    assert_eq!(setup.archive.restored(&words(&accepted)), setup.state());
}

#[test]
fn the_printed_target_names_changes_without_a_revision() {
    let setup = Setup::start(1);
    setup.upload(1);
    setup.client().add_user("ann", "password").expect("a user");
    let state = setup.state();
    eventually("the user", || (setup.archive.restored(&[]) == state).then_some(()));
    let target = exact_target(&setup.archive, &["--bump-revision=0"]);
    setup.client().add_user("bob", "password").expect("a user");
    setup.upload(1);
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    setup.archive.restore(&member, &words(&target)).expect("a restore");
    assert_eq!(State::read(&member.start_serving(), 0).expect("the state"), state);
}

#[test]
fn a_second_restore_passes_the_revisions_of_the_first() {
    let mut setup = Setup::start(1);
    let timeline = setup.archive.wait_for(setup.upload(1));
    let (archive, only) = (setup.archive.clone(), ["--timeline", &timeline]);
    let mut seen = 2;
    // The first restored cluster leaves no trace in the archive.
    setup.member().set_flag("--backup-url", "");
    for _ in 0..2 {
        setup.member().stop(Signal::TERM);
        setup.member().delete_data();
        archive.restore(setup.member(), &only).expect("a restore");
        let client = setup.member().start_serving();
        assert!(client.put("first", "").expect("a put") > seen);
        seen = client.put("last", "").expect("a put");
        archive.configure(setup.member(), "10ms");
    }
    archive.wait_for(seen);
    let described = archive.run(&["describe"]).expect("two timelines");
    assert!(
        described.contains(&format!("restored from revision 2 of timeline {timeline}")),
        "{described}"
    );
}
