//! Three hosts with their copies of the data, and an operator who recovers them as the tools advise.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use etcd_tests::backup::Archive;
use etcd_tests::operator::succeed;
use etcd_tests::torture::preload::{self, WallClock};
use etcd_tests::{Cluster, ClusterConfig, Member};

use super::kill_all;
use super::plan::{Clock, Disks, HOSTS, Members, Method, Recovery, Source};
use crate::in_place::terminal::{command_after, home, paste};

/// `backup restore` prints the command for all hosts below these words.
const ON_EVERY_HOST: &str = "To restore exactly this state on every host";

pub(super) struct Hosts {
    pub(super) cluster: Cluster,
    clocks: Vec<WallClock>,
    archive: Archive,
    /// The last one that was written.
    timeline: String,
    writes_backup: bool,
    /// The host whose member the clients use.
    serving: usize,
}

impl Hosts {
    pub(super) fn start() -> Hosts {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(HOSTS).flag("--bcrypt-cost=4"));
        let clocks = preload::install(&mut cluster, None);
        let archive = Archive::in_directory(&cluster.home.path().join("archive"));
        cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
        cluster.start_all();
        Hosts { cluster, clocks, archive, timeline: String::new(), writes_backup: true, serving: 0 }
    }

    pub(super) fn member(&self) -> &Member {
        &self.cluster.members[self.serving]
    }

    /// The file for [`Source::Snapshot`], which all hosts can read.
    pub(super) fn snapshot(&self, recoveries: usize) -> PathBuf {
        self.cluster.home.path().join(format!("snapshot-{recoveries}.db"))
    }

    /// Waits until the backup has the last revision, if the members write it.
    pub(super) fn wait_for_backup(&mut self, revision: i64) {
        if self.writes_backup {
            self.timeline = self.archive.wait_for(revision);
        }
    }

    /// Kills all members, and starts the recovered ones. `highest_seen` is the operator's upper bound for all revisions.
    pub(super) fn recover(&mut self, recovery: Recovery, highest_seen: i64) {
        kill_all(&mut self.cluster);
        self.set_clocks(recovery.clock);
        self.writes_backup = recovery.writes_backup;
        for member in &mut self.cluster.members {
            self.archive.configure(member, "10ms");
            if !recovery.writes_backup {
                member.set_flag("--backup-url", "");
            }
        }
        let mut hosts = vec![recovery.host];
        if recovery.method.members() == Members::All {
            hosts.extend((0..HOSTS).filter(|host| *host != recovery.host));
        }
        match recovery.method {
            Method::Force => {
                self.decide(hosts[0], "etcdutl member force-new-cluster", highest_seen);
            }
            Method::MemberRestore(source, _, disks) => {
                self.member_restore(&hosts, source, disks, highest_seen);
            }
            Method::BackupRestore(_) => self.backup_restore(&hosts, highest_seen),
        }
        self.serving = recovery.host;
        hosts.iter().for_each(|host| self.cluster.members[*host].start());
        hosts.iter().for_each(|host| self.cluster.members[*host].wait_until_ready());
    }

    fn member_restore(&mut self, hosts: &[usize], source: Source, disks: Disks, highest_seen: i64) {
        let source = match source {
            Source::Snapshot(recoveries) => self.snapshot(recoveries).display().to_string(),
            Source::Directory => self.copy_directory().display().to_string(),
            Source::Archive => self.archive_words(),
        };
        if disks == Disks::New {
            self.replace_disks(hosts);
        }
        let line = format!("etcdutl member restore {source} {}", self.initial_cluster(hosts));
        let printed = self.decide(hosts[0], &line, highest_seen);
        for host in &hosts[1..] {
            let copy = printed.split_once("with a copy of ").and_then(|(_, it)| it.split_once(','));
            if let Some((file, _)) = copy.filter(|(file, _)| !file.starts_with('/')) {
                let [from, to] = [hosts[0], *host].map(|it| home(&self.cluster.members[it]));
                fs::copy(from.join(file), to.join(file)).expect("a copy");
            }
            self.paste(*host, command_after(&printed, ", run:")).expect("a restore");
        }
    }

    fn backup_restore(&mut self, hosts: &[usize], highest_seen: i64) {
        self.replace_disks(hosts);
        let own_flags = |host: usize| {
            let Member { name, data_dir, .. } = &self.cluster.members[host];
            let list = self.initial_cluster(hosts);
            format!("--name={name} --data-dir={} {list}", data_dir.display())
        };
        let line =
            format!("etcdutl backup restore {} {}", self.archive_words(), own_flags(hosts[0]));
        let printed = self.decide(hosts[0], &line, highest_seen);
        let is_written = self.cluster.members[hosts[0]].data_dir.join("member").is_dir();
        for host in &hosts[usize::from(is_written)..] {
            let line = format!("{} {}", command_after(&printed, ON_EVERY_HOST), own_flags(*host));
            self.paste(*host, &line).expect("a restore");
        }
    }

    /// Runs the command of the host that decides, and returns its output. If that blames the clock, the operator sets
    /// the clock right. If that does not help, the revision is ahead, and the operator chooses the bump.
    fn decide(&self, host: usize, line: &str, highest_seen: i64) -> String {
        let run = || match self.paste(host, line) {
            Ok(printed) => Some(printed),
            Err(refusal) if refusal.contains("this host's clock") => None,
            Err(printed) if printed.contains(ON_EVERY_HOST) => Some(printed),
            Err(refusal) => panic!("{refusal}"),
        };
        let with_right_clock = || {
            self.set_clocks(Clock::Right);
            run()
        };
        run().or_else(with_right_clock).unwrap_or_else(|| {
            let line = format!("{line} --bump-revision={highest_seen}");
            self.paste(host, &line).expect("a recovery")
        })
    }

    /// Runs a line by the host's clock.
    fn paste(&self, host: usize, line: &str) -> Result<String, String> {
        let member = &self.cluster.members[host];
        let exports =
            member.environment.iter().map(|(name, value)| format!("export {name}={value}; "));
        paste(member, &(String::from_iter(exports) + line))
    }

    fn set_clocks(&self, clock: Clock) {
        self.clocks.iter().for_each(|it| it.set_offset(clock.offset_seconds()));
    }

    fn replace_disks(&self, hosts: &[usize]) {
        hosts.iter().for_each(|host| self.cluster.members[*host].delete_data());
    }

    fn copy_directory(&self) -> PathBuf {
        let copy =
            tempfile::tempdir_in(&self.cluster.home).expect("a directory").keep().join("data");
        succeed(Command::new("cp").arg("-a").arg(&self.member().data_dir).arg(&copy));
        copy
    }

    fn archive_words(&self) -> String {
        let directory = self.cluster.home.path().join("archive");
        format!("file://{} --timeline={}", directory.display(), self.timeline)
    }

    fn initial_cluster(&self, hosts: &[usize]) -> String {
        let members = hosts.iter().map(|host| &self.cluster.members[*host]);
        let entries = Vec::from_iter(members.map(|it| format!("{}={}", it.name, it.peer_url)));
        format!("--initial-cluster={}", entries.join(","))
    }
}
