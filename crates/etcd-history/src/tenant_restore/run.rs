//! Closes a keyspace, writes its target, and opens it.

use etcd_cli::{Failure, print_error, quote};
use etcd_console::Result;
use etcd_console::terminal::interruption;
use etcd_namespace::Fence;
use etcd_proto::RESTORE_SUPERSEDED;
use etcd_proto::etcdserverpb::KeyspaceLeases;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;

use super::keyspace::Keyspace;
use super::plan;
use super::target::Target;
use crate::past::reader::PastReader;
use crate::undo::step::{Status, Step};
use crate::undo::{room, writes};

/// The most leases that a member grants in one call.
const GRANTED_LEASES: usize = 1000;
/// Each further round follows a txn without an answer, an expired lease, or a key that root has changed meanwhile.
const MAX_ROUNDS: usize = 10;

pub(super) struct Restore<'r> {
    /// It has the keys to restore.
    pub(super) reader: &'r PastReader,
    pub(super) keyspace: &'r Keyspace,
    pub(super) target: Target,
    /// The revision to bump the cluster to.
    pub(super) bump: Option<i64>,
    /// The revisions that another run would have to read again.
    pub(super) sources: Vec<i64>,
}

impl Restore<'_> {
    /// After any failure the keyspace stays closed. `command` is the one that finishes the restore then.
    pub(super) async fn run(mut self, command: &str) -> Result {
        let name = quote(&self.keyspace.prefix);
        let unfinished = |failure: Failure, state: &str| {
            // Running this again would take back what the tenant has written since the other restore.
            if failure.message.contains(RESTORE_SUPERSEDED) {
                return Failure::error(RESTORE_SUPERSEDED);
            }
            let advice = format!("The keyspace {name} {state}. To finish the restore: {command}");
            Failure { message: format!("{}\n{advice}", failure.message), ..failure }
        };
        let epoch = self.keyspace.close(&self.reader.client).await.map_err(|error| {
            match error.is_unavailable() || error.code().is_none() {
                true => unfinished(error.into(), "may be closed"),
                false => Failure::error(format!("nothing was written: {error}")),
            }
        })?;
        let interrupted = interruption()?;
        print_error(&format!(
            "The keyspace {name} is closed. If this is interrupted, finish it with: {command}\n"
        ));
        let written = tokio::select! {
            biased;
            () = interrupted => return Err(unfinished(Failure::interrupted("interrupted"), "stays closed")),
            written = self.write(epoch) => written,
        };
        written.map_err(|failure| unfinished(failure, "stays closed"))?;
        let opened = self.keyspace.change(&self.reader.client, Action::OpenEpoch(epoch)).await;
        opened.map_err(|failure| unfinished(failure, "may still be closed"))
    }

    /// Makes the keys equal to the target.
    async fn write(&mut self, epoch: u64) -> Result {
        let client = &self.reader.client;
        if let Some(revision) = self.bump {
            self.keyspace.change(client, Action::BumpRevision(revision)).await?;
        }
        let mut steps = plan::of_all_keys(self.reader, &mut self.target).await?;
        for leases in self.target.leases.chunks(GRANTED_LEASES) {
            let grant = Action::Grant(KeyspaceLeases { leases: leases.to_vec(), epoch });
            self.keyspace.change(client, grant).await?;
        }
        for _ in 0..MAX_ROUNDS {
            if steps.is_empty() {
                return Ok(());
            }
            steps = self.write_round(steps, epoch).await?;
        }
        Err(Failure::error("the cluster keeps failing writes, or root keeps changing these keys"))
    }

    /// Returns the steps that are left.
    async fn write_round(&mut self, mut steps: Vec<Step>, epoch: u64) -> Result<Vec<Step>> {
        // A key with a short lease is written before that runs out.
        steps.sort_by_key(|step| !step.is_leased);
        let advice = room::advice(self.reader, &self.sources);
        let client = &self.reader.client;
        let fence = Some(Fence { prefix: &self.keyspace.prefix, epoch });
        let ended =
            writes::execute(client, &mut steps, &|key, _| self.target.value(key), fence, advice)
                .await;
        // After a txn without an answer, as when the leader changes, the next round finds out what is missing.
        if !steps.iter().any(|step| step.status == Status::Unknown) {
            ended?;
        }
        let mut left = Vec::new();
        for step in steps {
            match step.status {
                Status::Written(_) => continue,
                Status::TooLarge => return Err(Failure::error(plan::too_large(&step))),
                Status::LeaseGone => self.target.remove(&step.key),
                _ => {}
            }
            left.push(step.key);
        }
        plan::of_keys(self.reader, &mut self.target, &left).await
    }
}
