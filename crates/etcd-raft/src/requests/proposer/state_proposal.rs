//! Commands that the leader builds from its state at the moment at which they enter its log.
//!
//! The leader notes the end of its log, and waits until it has applied that entry. It goes on appending meanwhile, and
//! collects the commands that may matter. So each command before the built ones is in the state, or was collected.

use bytes::Bytes;
use etcd_proto::raftpb::Proposal;
use tokio::sync::oneshot;

use crate::requests::proposer::commit::Commit;

type Build = Box<dyn FnOnce(&[Bytes]) -> Vec<Bytes> + Send>;

pub(crate) struct StateProposal {
    /// Selects the commands for `pending`.
    pub(crate) is_relevant: fn(&[u8]) -> bool,
    pub(crate) build: Build,
    /// Receives the number of commands with their entry, or `None` if there are none.
    pub(crate) appended: oneshot::Sender<Option<(usize, Commit)>>,
}

/// The proposal whose turn it is.
pub(super) struct WaitingProposal {
    pub(super) proposal: StateProposal,
    pub(super) term: u64,
    /// The leader's last entry when the wait began.
    pub(super) index: u64,
    /// The relevant commands after that entry. The caller's deadline bounds them.
    pub(super) pending: Vec<Bytes>,
}

impl WaitingProposal {
    pub(super) fn collect(&mut self, appended: &[Proposal]) {
        let relevant = appended.iter().filter(|it| (self.proposal.is_relevant)(&it.command));
        // A forwarded command shares the memory of its whole batch.
        self.pending.extend(relevant.map(|it| Bytes::copy_from_slice(&it.command)));
    }
}
