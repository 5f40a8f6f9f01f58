//! The tools compare revisions only within one past.

use std::process::Command;

use etcd_tests::backup::Archive;
use etcd_tests::data_directory::DataCopy;
use etcd_tests::operator::{command, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Member, Signal};
use tempfile::TempDir;

/// A lone member and an abandoned restore of its backup. The restore used the member's flags, so both have the same ids.
/// The member has taken further writes since.
struct Site {
    home: TempDir,
    /// The timelines of the member and of the trial.
    timelines: [String; 2],
}

impl Site {
    /// The home has `archive`, the directories `real` and `trial`, and the snapshots `real.db` and `trial.db`.
    fn new() -> Site {
        let home = tempfile::tempdir().expect("a directory");
        let archive = Archive::in_directory(&home.path().join("archive"));
        let mut member = Member::standalone(home.path());
        archive.configure(&mut member, "10ms");
        let run = |member: &mut Member, name: &str, puts: usize| {
            let client = member.start_serving();
            let put = |_, _| client.put(name, "value").expect("a put");
            let timeline = archive.wait_for((0..puts).fold(0, put));
            client.save_snapshot(&home.path().join(format!("{name}.db"))).expect("a snapshot");
            member.stop(Signal::TERM);
            timeline
        };
        member.set_data_dir(home.path().join("real"));
        run(&mut member, "early", 1);
        member.set_data_dir(home.path().join("trial"));
        archive.restore(&member, &[]).expect("a restore");
        let trial = run(&mut member, "trial", 1);
        member.set_data_dir(home.path().join("real"));
        let real = run(&mut member, "real", 20);
        Site { home, timelines: [real, trial] }
    }

    fn etcdutl(&self, words: &str) -> Command {
        let mut command = command(words);
        command.current_dir(self.home.path());
        command
    }
}

#[test]
fn nothing_is_advised_between_a_cluster_and_its_abandoned_restore() {
    if !server_is_ours() {
        return;
    }
    let site = Site::new();
    for copies in
        ["real archive", "real trial", "real trial.db", "real.db trial.db", "real.db trial"]
    {
        let text = succeed(&mut site.etcdutl(&format!("compare {copies}")));
        assert!(text.contains("Past 2:") && !text.contains("Past 3:"), "{copies}: {text}");
        assert!(text.contains("Nothing is advised") && !text.contains("The most"), "{text}");
    }
    let text = succeed(&mut site.etcdutl("compare archive"));
    assert_eq!(text.matches("last write at 2").count(), 2, "{text}");
    let text = succeed(&mut site.etcdutl("compare early.db real.db real"));
    assert!(text.contains("The most is revision 22: start the member of real"), "{text}");

    let mut restore = site.etcdutl("snapshot restore early.db --data-dir restored");
    let output = restore.env("ETCD_BACKUP_URL", site.home.path().join("archive")).output();
    let said = String::from_utf8(output.expect("it runs").stderr).expect("text");
    let (others, more) = said.split_once("another one has more").expect("the later writes");
    let [real, trial] = &site.timelines;
    assert!(others.contains(trial) && more.contains(real) && !more.contains(trial), "{said}");

    let archive = Archive::in_directory(&site.home.path().join("archive"));
    let said = archive.command(&["restore", "--dry-run", "--timeline", real]).output();
    let said = String::from_utf8(said.expect("it runs").stderr).expect("text");
    assert!(said.contains("exactly this state") && !said.contains("has more"), "{said}");
}

/// Without a bump, and with the same ids, only the history id tells them apart.
#[test]
fn a_second_bootstrap_is_another_past() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    member.start_serving().put("first", "").expect("a put");
    member.client().save_snapshot(&home.path().join("first.db")).expect("a snapshot");
    member.stop(Signal::TERM);
    let _first = DataCopy::of(&member);
    member.delete_data();
    let client = member.start_serving();
    (0..5).for_each(|_| _ = client.put("second", "").expect("a put"));
    member.stop(Signal::TERM);
    succeed(command("salvage alone.copy --to salvaged.db").current_dir(home.path()));
    for first in ["alone.copy", "first.db", "salvaged.db"] {
        let compare =
            |other| succeed(command(&format!("compare {first} {other}")).current_dir(&home));
        let text = compare("alone.etcd");
        assert!(text.contains("Past 2:") && !text.contains("The most"), "{text}");
        let text = compare("alone.copy");
        assert!(text.contains("The most is revision 2"), "{text}");
    }
}
