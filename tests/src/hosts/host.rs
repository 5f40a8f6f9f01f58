//! A lone member, and the steps that all conditions share.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::wait::{PATIENCE, eventually};
use crate::{Cluster, ClusterConfig, Member, Scrape, Signal};

/// A user and a group without privileges.
pub(super) const USER: u32 = 54321;

/// A member that is not started yet. A step fails with the reason if the server does, and panics if the
/// machine cannot set the condition up.
pub(super) struct Host {
    pub(super) cluster: Cluster,
    /// The number of acknowledged keys.
    keys: usize,
}

impl Host {
    pub(super) fn new(program: &Path) -> Host {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
        cluster.members[0].program = Some(program.to_owned());
        fs::set_permissions(cluster.home.path(), Permissions::from_mode(0o755)).expect("our own");
        Host { cluster, keys: 0 }
    }

    pub(super) fn member(&mut self) -> &mut Member {
        &mut self.cluster.members[0]
    }

    /// A path for a file of the trial.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.home.path().join(name)
    }

    /// Starts the member through a command that ends by executing its further arguments.
    pub(super) fn launch_with(&mut self, launcher: &str, arguments: &[&str]) {
        let member = self.member();
        let server = member.program.replace(launcher.into()).expect("`new` has set it");
        let prefix = arguments.iter().map(ToString::to_string);
        member.arguments.splice(..0, prefix.chain([server.display().to_string()]));
    }

    /// Starts the member in a mount namespace of its own, after a script in which `$0` is the trial's directory.
    pub(super) fn launch_after_mounts(&mut self, script: &str) {
        let home = self.cluster.home.path().display().to_string();
        let script = format!(r#"{script}; exec "$@""#);
        self.launch_with("unshare", &["--mount", "sh", "-ec", &script, &home]);
    }

    /// Starts the member, writes, restarts it, and writes again.
    pub(super) fn live(&mut self) -> Result<()> {
        self.start()?;
        self.write()?;
        self.restart()
    }

    pub(super) fn start(&mut self) -> Result<()> {
        self.member().start();
        self.wait_until_serving()
    }

    /// Also waits until this server has looked at its disk, so that a write shows what it makes of it.
    pub(super) fn wait_until_serving(&mut self) -> Result<()> {
        let member = self.member();
        wait_for_line(member, "ready to serve client requests")?;
        if is_ours(member) {
            let is_measured = || Scrape::of(&member.client_url).has("etcd_member_disk_free_bytes");
            eventually("the free space", || is_measured().then_some(()));
        }
        Ok(())
    }

    /// Puts a new key, and checks that the member has all earlier ones.
    pub(super) fn write(&mut self) -> Result<()> {
        self.write_value("value")
    }

    pub(super) fn write_value(&mut self, value: &str) -> Result<()> {
        let client = self.member().client();
        let revision = client.put(&format!("key/{}", self.keys), value);
        revision.map_err(|failure| anyhow!("a put fails: {failure}"))?;
        self.keys += 1;
        let request = etcd_proto::etcdserverpb::RangeRequest {
            key: "key/".into(),
            range_end: "key0".into(),
            count_only: true,
            ..Default::default()
        };
        let count = client.range(request).map_err(|it| anyhow!("a range fails: {it}"))?.count;
        ensure!(usize::try_from(count) == Ok(self.keys), "it has {count} of {} keys", self.keys);
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        let mut process = self.member().take_process();
        process.signal(Signal::TERM);
        process.wait_for_exit();
    }

    /// Stops the member, starts it, and writes.
    pub(super) fn restart(&mut self) -> Result<()> {
        self.stop();
        self.start().and_then(|()| self.write()).context("after a restart")
    }
}

/// Whether a member that has started runs this server, and not etcd.
pub(super) fn is_ours(member: &Member) -> bool {
    member.data_dir.join("member/state").exists()
}

/// Fails with the member's last line if it exits without having logged `part`.
pub(super) fn wait_for_line(member: &Member, part: &str) -> Result<()> {
    let process = member.process();
    let last = || process.lines().pop().unwrap_or_default();
    let found = process.find_line(part, PATIENCE);
    found.map(drop).with_context(|| format!("its log ends without {part:?}: {}", last()))
}
