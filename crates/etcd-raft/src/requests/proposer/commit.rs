//! Appends an entry to the leader's log, and waits for its commit.

use bytes::Bytes;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;

use crate::Position;
use crate::requests::proposer::forwarding::ForwardResult;
use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{Commands, CommitResponder, LogId, Term, TypeConfig};

/// The coming commit of an entry.
pub(crate) struct Commit(oneshot::Receiver<Result<LogId, ClientWriteResult<TypeConfig>>>);

impl Commit {
    /// Appends commands if this member leads in `term`. Entries have the order in which these calls return.
    pub(crate) async fn begin(raft: &OpenRaft, commands: Bytes, term: u64) -> Commit {
        let (sender, committed) = oneshot::channel();
        let request = raft.write(Commands(commands)).with_leader(Term::new(term));
        // An error drops the responder.
        let _ = request.responder(CommitResponder(Some(sender))).await;
        Commit(committed)
    }

    pub(crate) async fn result(self) -> ForwardResult {
        match self.0.await {
            Ok(Ok(log_id)) => ForwardResult::Appended(Position::of(Some(log_id)).index),
            // Openraft returns this only before it appends.
            Ok(Err(Err(ClientWriteError::ForwardToLeader(_)))) => ForwardResult::Refused,
            Ok(Err(_)) | Err(_) => ForwardResult::Unknown,
        }
    }
}
