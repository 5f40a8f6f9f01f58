//! The applier as the state machine of etcd-raft.

use std::sync::Arc;

use bytes::Bytes;
use etcd_budget::Budget;
use etcd_membership::Members;
use etcd_metrics::Stopwatch;
use etcd_raft::{
    Applied, Entry, RunningChecksum, StateHasher, StateMachine, StateMachineError, UsedFeatures,
};
use etcd_storage::Storage;

use super::{Applier, keyspaces, slow_log};
use crate::authors::log_clock::LogClock;
use crate::authors::writer::AuthorWriter;
use crate::command::Command;
use crate::tenants::tracker::QuotaTracker;
use crate::{Cluster, Error, Reply, leases, outcome};

impl StateMachine for Applier {
    type Reply = Reply;

    fn storage(&self) -> &Storage {
        &self.storage
    }

    fn budget(&self) -> Budget {
        self.views.budget().clone()
    }

    fn used_features(&self) -> UsedFeatures {
        self.views.tenants().features.clone()
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<Reply>, StateMachineError> {
        self.apply_timed(entries, &[], applied)
    }

    fn apply_timed(
        &mut self,
        entries: &[Entry],
        times_micros: &[i64],
        applied: &Applied,
    ) -> Result<Vec<Reply>, StateMachineError> {
        let mut stopwatch = Stopwatch::start();
        let replies = self.execute_and_commit(entries, times_micros, applied, &mut stopwatch)?;
        self.publish_keys();
        self.publish_rest(applied.position);
        // The time since the last command was spent on committing and publishing the batch.
        let took = stopwatch.lap();
        if took > self.views.metrics().slow_threshold() {
            self.log_slow(took, entries.iter().flat_map(slow_log::commands));
        }
        Ok(replies)
    }

    fn checksum(&self) -> Option<RunningChecksum> {
        Some(self.checksum.clone())
    }

    fn hash_state(&self) -> Result<StateHasher, StateMachineError> {
        let mut hash = outcome::StateHash::begin(&self.views.mvcc, &self.storage)?;
        Ok(Box::new(move || Ok(hash.step()?)))
    }

    fn is_brief(&self, command: &[u8]) -> bool {
        crate::command::brevity::is_brief(command)
    }

    /// A command needs disk space if it counts against the quota.
    fn needs_disk_space(command: &[u8]) -> bool {
        let command = Command::decode(Bytes::copy_from_slice(command));
        command.is_ok_and(|(_, command)| command.cost() > 0)
    }

    fn may_overtake(command: &[u8]) -> bool {
        crate::command::overtaking::may_overtake(command)
    }

    fn members(&self) -> Members {
        self.cluster.members.clone()
    }

    fn tracks_members(&self) -> bool {
        true
    }

    fn hold(&mut self) {
        self.writer.pin_storage();
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        // Users and roles must be loaded first, as readers see the keys as soon as they are loaded.
        let had_auth = self.auth.is_enabled();
        self.auth = keyspaces::load_auth(&self.storage)?;
        self.views.auth.announce(&self.auth);
        if !had_auth && !self.auth.is_enabled() {
            // No permission depends on the old keys of leases, so they make room for the second index.
            self.leases.reload(&self.storage, []).map_err(Error::from)?;
        }
        self.writer.reload_from(&self.storage).map_err(Error::from)?;
        self.views.auth.replace(&self.auth);
        leases::with_keys(&self.views.mvcc, |keys| self.leases.reload(&self.storage, keys))?;
        self.cluster = Arc::new(Cluster::load(&self.storage).map_err(StateMachineError::from)?);
        let applied = Applied::load(&self.storage)?.position;
        self.views.advance(&self.cluster, applied);
        self.journal.reload();
        self.checksum.reload(&self.storage)?;
        self.views.hub.reload(self.writer.revision());
        self.views.quota.invalidate();
        (self.clock, self.authors) = (LogClock::load(&self.storage)?, AuthorWriter::default());
        self.quotas = QuotaTracker::load(&self.storage, &self.writer.reader())?;
        self.views.tenants().publish(&self.quotas);
        Ok(())
    }
}
