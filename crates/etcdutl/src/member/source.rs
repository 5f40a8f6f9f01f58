//! What `member restore` reads: a snapshot, a data directory or a backup.

use std::fs;
use std::path::Path;

use etcd_cli::{Dispatch, Failure, ParsedArgs, dispatch, shell_word};
use etcd_migration::{DataPaths, SnapshotRestore};

use super::later_data::LaterData;
use super::new_cluster::NewCluster;
use super::peers::own_urls;
use crate::arguments::snapshot_source;
use crate::command::PROGRAM;
use crate::compare::source::replaced_directories;
use crate::report::Recovered;
use crate::settings::Settings;
use crate::{backup, snapshot};

/// The flags that choose a state of a backup.
const TARGET: [&str; 4] = ["timeline", "to-index", "to-revision", "to-time"];
/// The flags that accept a risk. Each printed command repeats them.
const CONSENTS: [&str; 3] = ["accept-doubtful", "accept-second-cluster", "old-users"];

pub(super) struct RestoreSource<'a> {
    parsed: &'a ParsedArgs,
    settings: &'a Settings,
    /// A path or a URL.
    pub(super) location: String,
    pub(super) is_archive: bool,
}

impl<'a> RestoreSource<'a> {
    pub(super) fn new(
        parsed: &'a ParsedArgs,
        settings: &'a Settings,
        given: Option<&String>,
    ) -> Result<Self, Failure> {
        let location = given.unwrap_or(&settings.config.backup.backup_url).clone();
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
        Ok(RestoreSource { parsed, settings, location, is_archive })
    }

    /// The words of a command that restores this source with these flags.
    pub(super) fn words(&self, flags: impl IntoIterator<Item = String>) -> String {
        let is_default = self.location == self.settings.config.backup.backup_url;
        let mut words =
            Vec::from_iter((!is_default).then(|| self.location.clone()).into_iter().chain(flags));
        for consent in self.consents(&CONSENTS) {
            if !words.contains(&consent) {
                words.push(consent);
            }
        }
        words
            .iter()
            .fold("member restore".to_owned(), |text, it| text + " " + &shell_word(it.as_bytes()))
    }

    /// A refusal, with the command that makes this host the first one of a new restore.
    pub(super) fn refusal(&self, reason: &str) -> Failure {
        let words = self.words(self.given(&TARGET).chain(self.given(&["initial-cluster"])));
        Failure::error(format!(
            "{reason}. Nothing was changed\nFor a new restore, stop all members, and run this here. \
             It prints the command for the other hosts:\n  {}",
            self.settings.command_and_start(&words)
        ))
    }

    /// Makes sure that several hosts can restore the same state. Members stop at different revisions, so the first
    /// host turns a data directory into a snapshot for all.
    pub(super) fn share(&mut self, cluster: &NewCluster) -> Result<(), Failure> {
        let (parsed, own) = (self.parsed, &self.settings.paths);
        let path = snapshot_source(&self.location);
        if !cluster.is_first_host {
            let is_exact = match self.is_archive {
                true => {
                    parsed.is_set("timeline")
                        && parsed.is_set("bump-revision")
                        && (parsed.is_set("to-index") || parsed.is_set("to-revision"))
                }
                false => {
                    !self.is_at(&own.data_dir)
                        && !replaced_directories(&own.data_dir).iter().any(|it| self.is_at(it))
                }
            };
            let reason =
                "all members must restore the same state, and this may be another one on each host";
            return if is_exact { Ok(()) } else { Err(self.refusal(reason)) };
        }
        if !self.is_archive && path.is_dir() {
            let wal_dir = own.wal_dir.clone().filter(|_| self.is_at(&own.data_dir));
            let paths = DataPaths { data_dir: path.to_owned(), wal_dir };
            let file = format!("{}.db", cluster.token);
            SnapshotRestore::save_directory(&paths, file.as_ref(), parsed.time_limit("timeout"))?;
            self.location = file;
        }
        Ok(())
    }

    /// Makes the member's data in `data_dir`, unless that would open access which the later data keep closed.
    pub(super) fn restore(
        &self,
        cluster: &NewCluster,
        data_dir: &Path,
        later: &LaterData<'_>,
    ) -> Result<Recovered, Failure> {
        let RestoreSource { parsed, location, .. } = self;
        let mut flags = vec![
            format!("--name={}", cluster.name),
            format!("--initial-advertise-peer-urls={}", own_urls(self.settings).join(",")),
            format!("--data-dir={}", data_dir.display()),
        ];
        flags.extend(cluster.flags());
        if self.is_archive {
            let key_file = std::env::var("ETCD_BACKUP_KEY_FILE").unwrap_or_default();
            flags.extend(self.given(&TARGET).chain(self.given(&["bump-revision", "users-index"])));
            flags.extend(self.consents(&["accept-doubtful", "old-users"]));
            flags.push(format!("--backup-key-file={key_file}"));
            let arguments = restore_arguments("backup", location, flags)?;
            let restored = backup::restore_beyond(&arguments, later.used_for_backup())?;
            return later.check_backup(&restored).map(|()| restored);
        }
        let bump = parsed.uint("bump-revision");
        flags.extend([format!("--bump-revision={bump}"), format!("--mark-compacted={}", bump > 0)]);
        let restored = self.with_snapshot(|path| {
            let arguments = restore_arguments("snapshot", path, flags)?;
            snapshot::restore_with(&arguments, |snapshot, bump| {
                later.adapt_snapshot(snapshot, bump)
            })
        })?;
        let (found, wanted) = (restored.revision.unwrap_or_default(), parsed.int("to-revision"));
        if parsed.is_set("to-revision") && found != wanted {
            return Err(Failure::error(format!(
                "{location} has revision {found}, not {wanted}, so nothing was changed: copy the file \
                 that the first host has restored. The choice of another revision is for a backup"
            )));
        }
        if self.given(&["users-index"]).any(|wanted| Some(wanted) != restored.users_flag) {
            return Err(Failure::error(format!(
                "{location} may have other users or leases than the first host's snapshot, so nothing was \
                 changed: copy the file that the first host has restored"
            )));
        }
        Ok(restored)
    }

    /// Calls `restore` with a path that `snapshot restore` takes. That command finds no log in a `--wal-dir`.
    fn with_snapshot(
        &self,
        restore: impl FnOnce(&str) -> Result<Recovered, Failure>,
    ) -> Result<Recovered, Failure> {
        let own = &self.settings.paths;
        if own.wal_dir.is_none() || !self.is_at(&own.data_dir) {
            return restore(&self.location);
        }
        let file = own.data_dir.join("restore-source.tmp");
        // An interrupted run may have left it.
        let _ = fs::remove_file(&file);
        SnapshotRestore::save_directory(own, &file, self.parsed.time_limit("timeout"))?;
        let restored = restore(&file.to_string_lossy());
        fs::remove_file(&file).map_err(|error| Failure::io("remove", &file, &error))?;
        restored
    }

    fn is_at(&self, path: &Path) -> bool {
        path.canonicalize().ok() == snapshot_source(&self.location).canonicalize().ok()
    }

    /// Those of these switches that the command has turned on.
    fn consents(&self, flags: &[&str]) -> impl Iterator<Item = String> {
        flags.iter().filter(|flag| self.parsed.is_true(flag)).map(|flag| format!("--{flag}"))
    }

    /// Those of these flags that the command has, with their values.
    fn given(&self, flags: &[&str]) -> impl Iterator<Item = String> {
        let given = flags.iter().filter(|flag| self.parsed.is_set(flag));
        given.map(|flag| format!("--{flag}={}", self.parsed.display(flag)))
    }
}

fn is_archive_directory(path: &Path) -> bool {
    path.is_dir() && !path.join("member").exists() && !path.ends_with("member/snap/db")
}

/// The arguments of `snapshot restore` or `backup restore`.
fn restore_arguments(
    parent: &str,
    source: &str,
    flags: Vec<String>,
) -> Result<ParsedArgs, Failure> {
    let words = [parent, "restore"].map(str::to_owned).into_iter().chain(flags);
    match dispatch(PROGRAM, &Vec::from_iter(words.chain(["--".to_owned(), source.to_owned()])))? {
        Dispatch::Run(_, parsed) => Ok(parsed),
        Dispatch::Print(text) => Err(Failure::error(text)),
    }
}
