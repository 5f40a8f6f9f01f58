//! The archive opens nothing to those whom the cluster would refuse, without saying so.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::Etcdctl;

use super::setup::{Setup, now};

fn enable_auth(setup: &Setup) -> Etcdctl {
    let etcdctl = Etcdctl::ours().with_endpoints(&setup.cluster.client_urls());
    for command in [
        "user add root:password",
        "user add ann:password",
        "role add reader",
        "role grant-permission reader read --prefix key",
        "user grant-role ann reader",
        "auth enable",
        "put last write --user=root:password",
    ] {
        etcdctl.succeed(&Vec::from_iter(command.split(' ')));
    }
    etcdctl
}

#[test]
fn a_feature_gate_keeps_compacted_values_for_root() {
    let mut setup = Setup::start(1);
    setup.upload(1);
    let time = now();
    setup.client().delete_prefix("key").expect("a deletion");
    let revision = setup.upload(2);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    let etcdctl = enable_auth(&setup);
    setup.archive.wait_for(revision + 1);
    let history = |user| etcdctl.succeed(&["history", "key0", "--diff", user]);
    assert!(history("--user=ann:password").contains("secret value"));

    setup.member().kill();
    setup.member().set_flag("--feature-gates", "RootOnlyArchive=true");
    setup.cluster.start_all();
    assert!(history("--user=root:password").contains("secret value"));
    let listed = history("--user=ann:password");
    assert!(listed.contains("only root") && !listed.contains("secret value"), "{listed}");
    for source in ["--to-revision=2".to_owned(), format!("--to={time}")] {
        let undo = |user| ["undo", "--prefix", "key", &source, "--dry-run", user];
        etcdctl.succeed(&undo("--user=root:password"));
        assert!(etcdctl.fail(&undo("--user=ann:password")).contains("compacted"));
    }
}

#[test]
fn a_restore_says_that_it_turns_authentication_off() {
    let setup = Setup::start(1);
    let revision = setup.upload(1);
    let warns = |target: &[&str]| {
        let output = setup.archive.command(&[&["restore", "--dry-run"], target].concat()).output();
        let output = output.expect("etcdutl");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("authentication is off")
    };
    assert!(!warns(&["--to-revision=1"]));
    enable_auth(&setup);
    setup.archive.wait_for(revision + 1);
    assert!(warns(&["--to-revision=2"]));
    assert!(!warns(&[]));
}
