//! A cluster with an archive in a directory.

use std::fs;
use std::path::PathBuf;

use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::{Archive, State, choose_no_key};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, Scrape};

pub(super) struct Setup {
    pub(super) cluster: Cluster,
    pub(super) archive: Archive,
    pub(super) directory: PathBuf,
}

impl Setup {
    pub(super) fn prepare(members: usize) -> Setup {
        let config = ClusterConfig::loopback(members).flag("--bcrypt-cost=4");
        let mut cluster = Cluster::prepare(&config);
        let directory = cluster.home.path().join("archive");
        let archive = Archive::in_directory(&directory);
        cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
        Setup { cluster, archive, directory }
    }

    /// Returns once the empty store is restorable. The archive is unencrypted by choice.
    pub(super) fn start(members: usize) -> Setup {
        let mut setup = Setup::prepare(members);
        setup.cluster.members.iter_mut().for_each(choose_no_key);
        setup.cluster.start_all();
        setup.archive.wait_for(1);
        // The uploader lists its new base, and records it in the next upload. If that came after a
        // test's last write, it would be an extra object. The metric is set after the listing.
        eventually("a listed base", || {
            let mut scrapes = setup.cluster.members.iter().map(|it| Scrape::of(&it.client_url));
            scrapes.any(|scrape| scrape.value("etcd_backup_revision") >= 1.0).then_some(())
        });
        setup
    }

    pub(super) fn member(&mut self) -> &mut Member {
        &mut self.cluster.members[0]
    }

    pub(super) fn client(&self) -> Client {
        self.cluster.members[0].client()
    }

    pub(super) fn state(&self) -> State {
        State::read(&self.client(), 0).expect("the state")
    }

    /// Puts keys, each in an upload of its own, and returns the last revision.
    pub(super) fn upload(&self, puts: usize) -> i64 {
        let client = self.client();
        (0..puts).fold(0, |_, number| {
            let revision = client.put(&format!("key{number}"), "secret value").expect("a put");
            self.wait_for_metric("etcd_backup_revision", revision as f64);
            revision
        })
    }

    pub(super) fn metric(&self, name: &str) -> f64 {
        Scrape::of(&self.cluster.members[0].client_url).value(name)
    }

    #[track_caller]
    pub(super) fn wait_for_metric(&self, name: &str, least: f64) {
        eventually(name, || (self.metric(name) >= least).then_some(()));
    }

    /// The objects whose names have `part`, in order.
    pub(super) fn objects(&self, part: &str) -> Vec<PathBuf> {
        let entries = |path| fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
        let mut objects = Vec::from_iter(entries(self.directory.clone()).flat_map(entries));
        objects.retain(|path| name(path).contains(part) && !name(path).contains('#'));
        objects.sort();
        objects
    }
}

pub(super) fn name(object: &std::path::Path) -> &str {
    object.file_name().and_then(|name| name.to_str()).expect("a plain name")
}

/// Changes leases, users, roles and keys, compacts, and returns the state after a last put. An election
/// may fail any of the changes but that.
pub(super) fn change_everything(client: &Client, round: i64) -> State {
    let name = format!("name{round}");
    let put = || eventually("a put", || client.put("key", &name).ok());
    put();
    let _ = client.grant(round + 1, 3600);
    let _ = client.put_leased(&name, "leased", round + 1);
    let _ = client.revoke(round);
    let _ = client.add_user(&name, "password");
    let _ = client.add_role(&name, Permission { key: "key".into(), ..Default::default() });
    let _ = client.grant_role(&name, &name);
    let _ = client.compact(CompactionRequest { revision: put(), physical: true });
    put();
    eventually("the state", || State::read(client, 0).ok())
}

/// A stopping uploader waits only a few seconds, which a busy disk can take for one sync.
pub(super) fn directory_in_memory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").expect("a directory")
}

/// The present, for `--to-time`.
pub(super) fn now() -> String {
    chrono::Utc::now().to_rfc3339()
}

#[track_caller]
pub(super) fn assert_fails(outcome: Result<String, String>, parts: &[&str]) {
    let output = outcome.expect_err("a failure");
    assert!(parts.iter().all(|part| output.contains(part)), "{parts:?} in {output}");
}
