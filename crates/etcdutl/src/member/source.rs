//! What `member restore` reads: a snapshot, a data directory or a backup.

use std::env;
use std::path::{Path, PathBuf};

use etcd_backup::Archive;
use etcd_cli::{Failure, ParsedArgs};
use etcd_follow::RestoreOutput;
use etcd_migration::{DataPaths, SnapshotRestore};
use etcd_recovery::{NewCluster, Options, Plan, Refusal, Situation, urls_of};

use super::leader;
use crate::arguments::snapshot_source;
use crate::compare::source::replaced_directories;
use crate::settings::Settings;
use crate::{backup, situation, snapshot};

/// The flags that choose a state of a backup.
const TARGET: [&str; 4] = ["timeline", "to-index", "to-revision", "to-time"];

pub(super) struct RestoreSource<'a> {
    parsed: &'a ParsedArgs,
    pub(super) settings: &'a Settings,
    pub(super) given: Options,
    /// A path or a URL.
    pub(super) location: String,
    pub(super) is_archive: bool,
}

impl<'a> RestoreSource<'a> {
    pub(super) fn new(
        parsed: &'a ParsedArgs,
        settings: &'a Settings,
        argument: Option<&String>,
    ) -> Result<Self, Failure> {
        let location = argument.unwrap_or(&settings.config.backup.backup_url).clone();
        if location.is_empty() {
            return Err(Failure::bad_arguments(
                "the member has no --backup-url: name a snapshot or a backup",
            ));
        }
        parsed.check_once(&TARGET)?;
        let path = Path::new(&location);
        let is_archive =
            location.contains("://") || path.is_absolute() && is_archive_directory(path);
        if !is_archive {
            if let Some(flag) = TARGET.iter().find(|it| **it != "to-revision" && parsed.is_set(it))
            {
                return Err(Failure::bad_arguments(format!(
                    "--{flag} is for a backup: a snapshot has one state"
                )));
            }
            snapshot_source(&location).metadata().map_err(|it| Failure::io("open", path, &it))?;
        }
        Ok(RestoreSource {
            parsed,
            settings,
            given: situation::options(parsed),
            location,
            is_archive,
        })
    }

    /// Makes sure that several hosts can restore the same state. Members stop at different revisions, so the first
    /// host turns a data directory into a snapshot for all.
    pub(super) fn share(&mut self, cluster: &NewCluster) -> Result<(), Failure> {
        if self.given.token.is_some() {
            let own = &self.settings.paths.data_dir;
            let is_exact = match self.is_archive {
                true => self.given.names_one_state(),
                false => {
                    !self.is_at(own) && !replaced_directories(own).iter().any(|it| self.is_at(it))
                }
            };
            let reason =
                "all members must restore the same state, and this may be another one on each host";
            let refusal = Refusal::NeedsNewRestore(reason.to_owned());
            return if is_exact { Ok(()) } else { Err(self.explain(&refusal)) };
        }
        if !self.is_archive && self.paths().data_dir.is_dir() {
            let file = format!("{}.db", cluster.token);
            let timeout = self.parsed.time_limit("timeout");
            SnapshotRestore::save_directory(&self.paths(), file.as_ref(), timeout)?;
            self.location = file;
        }
        Ok(())
    }

    /// Makes the member's data in `data_dir`, as the plan says. Also returns what to print.
    pub(super) fn restore(
        &self,
        situation: Situation,
        cluster: &NewCluster,
        data_dir: PathBuf,
    ) -> Result<(Plan, String), Failure> {
        let explain = |refusal: Refusal| self.explain_beside(&refusal, cluster);
        let flags = etcd_follow::NewCluster {
            name: cluster.name.clone(),
            initial_cluster: cluster.list.clone(),
            initial_cluster_token: cluster.token.clone(),
            initial_advertise_peer_urls: self.settings.host().peer_urls.join(","),
        };
        if self.is_archive {
            let key_file = env::var_os("ETCD_BACKUP_KEY_FILE").filter(|it| !it.is_empty());
            let archive = Archive::open(&self.location, key_file.as_deref().map(Path::new));
            let archive = archive.map_err(Failure::bad_arguments)?;
            let output = RestoreOutput::DataDir { data_dir, wal_dir: None };
            let done =
                backup::run_restore(self.parsed, archive, situation, flags, output, explain)?;
            let text = format!("restored {}\n", backup::summary(&done));
            return Ok((done.plan, text));
        }
        let restore = snapshot::Restore {
            source: self.paths(),
            member: snapshot::new_member(&flags)?,
            paths: DataPaths { data_dir, wal_dir: None },
            skips_hash_check: false,
            timeout: self.parsed.time_limit("timeout"),
        };
        restore.run(|snapshot| {
            let plan = etcd_recovery::plan(snapshot.describe()?, &situation).map_err(explain)?;
            if plan.bump > 0 {
                snapshot.bump_to(plan.revision());
                snapshot.replace_lease_ids(plan.revision())?;
            }
            let revision = plan.source.revision;
            let text = format!("restored revision {revision} as revision {}\n", plan.revision());
            Ok((plan, text))
        })
    }

    /// Adds the command that goes on from a refusal.
    pub(super) fn explain(&self, refusal: &Refusal) -> Failure {
        let new_restore = || {
            format!(
                "{refusal}\nFor a new restore, stop all members, and run this here. \
                 It prints the command for the other hosts:\n  {}",
                self.settings.command_and_start(&self.words(&self.given.for_new_restore()))
            )
        };
        match refusal {
            Refusal::Options(_) => Failure::bad_arguments(refusal),
            Refusal::NeedsNewRestore(_)
            | Refusal::RevisionUsed(_)
            | Refusal::RestoreUsed(_)
            | Refusal::NeedsCommonBump(_) => Failure::error(new_restore()),
            Refusal::TokenWithoutBump(options) => Failure::error(format!(
                "{}\nOnly if release 0.2.0 has restored other hosts with this token, finish that \
                 restore instead. On each remaining host, {}",
                new_restore(),
                self.command_for_others(options)
            )),
            Refusal::Unsafe(_) | Refusal::NeedsRestore(_) => Failure::error(refusal),
        }
    }

    /// Advises no new restore if that would discard the writes of restored members that serve already.
    fn explain_beside(&self, refusal: &Refusal, cluster: &NewCluster) -> Failure {
        let Refusal::RevisionUsed(_) = refusal else { return self.explain(refusal) };
        match leader::of_restored(self.settings, urls_of(cluster.members.iter()), cluster.id()) {
            Ok(Some(url)) => Failure::error(format!(
                "{refusal}\nThe restored members serve already, and a new restore discards their \
                 writes. To join them, run this here, and restart all clients that watch:\n  {}",
                leader::join_command(self.settings, &url)
            )),
            Ok(None) => self.explain(refusal),
            Err(failure) => failure,
        }
    }

    /// The instruction to restore this source with these options on another host.
    pub(super) fn command_for_others(&self, options: &Options) -> String {
        self.settings.command_for_others(&self.words(options), &self.settings.and_start())
    }

    fn words(&self, options: &Options) -> String {
        let is_default = self.location == self.settings.config.backup.backup_url;
        let words = situation::words((!is_default).then_some(&self.location), options);
        format!("member restore {words}").trim_end().to_owned()
    }

    /// The snapshot or the data directory. The member's own may have its log elsewhere.
    fn paths(&self) -> DataPaths {
        let own = &self.settings.paths;
        let wal_dir = own.wal_dir.clone().filter(|_| self.is_at(&own.data_dir));
        DataPaths { data_dir: snapshot_source(&self.location).to_owned(), wal_dir }
    }

    fn is_at(&self, path: &Path) -> bool {
        path.canonicalize().ok() == snapshot_source(&self.location).canonicalize().ok()
    }
}

fn is_archive_directory(path: &Path) -> bool {
    path.is_dir() && !path.join("member").exists() && !path.ends_with("member/snap/db")
}
