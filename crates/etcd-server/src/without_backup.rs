//! Takes the place of `backup.rs` in a build without the feature `backup`.

use std::path::Path;

use crate::Error;

#[derive(Clone, Default)]
pub(crate) struct MemberBackup {}

impl MemberBackup {
    pub(crate) fn open(flags: &etcd_config::Backup) -> Result<MemberBackup, Error> {
        let reason = "--backup-url needs a build with the feature `backup`";
        flags
            .backup_url
            .is_empty()
            .then_some(MemberBackup {})
            .ok_or(Error::Configuration(reason.into()))
    }

    pub(crate) fn refusal(&self, _: &Path) -> Option<&'static str> {
        None
    }

    pub(crate) fn keep_journal<A>(&mut self, applier: A) -> A {
        applier
    }

    pub(crate) fn connect<S>(self, _: &S, _: &Path) -> MemberBackup {
        self
    }

    pub(crate) fn history(&self) -> Option<std::sync::Arc<dyn etcd_api::Archive>> {
        None
    }

    pub(crate) async fn run(self) {}

    pub(crate) async fn report_newest(self) {}

    pub(crate) async fn flush(&self) {}
}
