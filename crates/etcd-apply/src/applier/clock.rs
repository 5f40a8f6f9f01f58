//! Gives each entry its time.

use bytes::Bytes;
use etcd_raft::Entry;
use etcd_storage::Batch;

use super::Applier;
use crate::Error;
use crate::authors::reader::Authors;
use crate::authors::row::Authorship;

impl Applier {
    /// A restore bumps the revision without an entry, so the first entry with a time dates it. Otherwise no time before the
    /// next write would mean a revision.
    pub(super) fn advance_clock(
        &mut self,
        entry: &Entry,
        time: i64,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        let (revision, had_time) = (self.writer.revision(), self.clock.has_time());
        self.time_micros = self.clock.advance(entry, time, revision, batch);
        let is_first_time = !had_time && self.clock.has_time();
        if is_first_time
            && revision == self.writer.compact_revision()
            && Authors::new(&self.storage).get(revision)?.is_none()
        {
            let time_micros = self.time_micros;
            self.authors.add(Authorship { revision, time_micros, author: Bytes::new() }, batch);
        }
        Ok(())
    }
}
