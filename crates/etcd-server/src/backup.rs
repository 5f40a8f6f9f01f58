//! Composes the continuous backup.

mod archived_history;

use std::path::Path;
use std::sync::Arc;

use etcd_apply::Applier;
use etcd_backup::{Archive, Backup, Schedule};
use etcd_gateway::AppState;
use etcd_journal::Journal;

use crate::Error;

/// In the directory `member`.
const TIMELINE_FILE: &str = "backup-timeline";
const NO_KEY_FILE: &str = "a backup in a bucket needs --backup-key-file, or whoever reads the bucket could \
    read all data: give all members a file with a key from `openssl rand -base64 32`, or with the word \
    none for an unencrypted backup";

/// The backup of a member. Its parts are set one by one while the member starts. Without
/// `--backup-url` it does nothing.
#[derive(Clone, Default)]
pub(crate) struct MemberBackup {
    archive: Option<(Archive, Schedule)>,
    journal: Option<Journal>,
    backup: Option<Backup>,
}

impl MemberBackup {
    /// Checks the flags. A bucket that is down does not keep the member from starting.
    pub(crate) fn open(flags: &etcd_config::Backup) -> Result<MemberBackup, Error> {
        if flags.backup_url.is_empty() {
            return Ok(MemberBackup::default());
        }
        let (interval, retention) = flags.schedule().map_err(Error::Configuration)?;
        let archive = Archive::open(&flags.backup_url, flags.backup_key_file.as_deref());
        let archive = archive.map_err(|error| Error::Configuration(error.to_string()))?;
        let mut schedule = Schedule::new(interval, retention);
        schedule.replaced_retention = flags.replaced_retention().map_err(Error::Configuration)?;
        Ok(MemberBackup { archive: Some((archive, schedule)), ..MemberBackup::default() })
    }

    /// Why the member in this directory must not start, unless it joins a cluster. That cluster has made its choice
    /// already, and may need the member for its quorum.
    pub(crate) fn refusal(&self, member: &Path) -> Option<&'static str> {
        let (archive, _) = self.archive.as_ref()?;
        archive.needs_key_file(&member.join(TIMELINE_FILE)).then_some(NO_KEY_FILE)
    }

    pub(crate) fn keep_journal(&mut self, mut applier: Applier) -> Applier {
        self.journal = self.archive.is_some().then(|| applier.keep_journal());
        applier
    }

    /// `member` is the directory of that name in the data directory.
    pub(crate) fn connect(mut self, state: &AppState, member: &Path) -> MemberBackup {
        if let Some(((archive, schedule), journal)) = self.archive.take().zip(self.journal.take()) {
            let (cluster, raft) = (state.cluster.0, state.raft.clone());
            let file = member.join(TIMELINE_FILE);
            let backup = Backup::of_member(archive, schedule, cluster, journal, raft, file);
            self.backup.insert(backup).register(&state.registry);
        }
        self
    }

    pub(crate) fn history(&self) -> Option<Arc<dyn etcd_api::Archive>> {
        Some(Arc::new(archived_history::ArchivedHistory(self.backup.clone()?)))
    }

    pub(crate) async fn run(self) {
        if let Some(backup) = self.backup {
            backup.run().await;
        }
    }

    pub(crate) async fn report_newest(self) {
        if let Some(backup) = self.backup {
            backup.report_newest().await;
        }
    }

    pub(crate) async fn flush(&self) {
        if let Some(backup) = &self.backup
            && !backup.flush().await
        {
            tracing::warn!("the backup lacks the last changes until a member leads again");
        }
    }
}
