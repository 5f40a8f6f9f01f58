//! Commands that depend on the leader's state.

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Raft;
use crate::ProposeError;
use crate::requests::proposer::Submission;
use crate::requests::proposer::forwarding::ForwardResult;
use crate::requests::proposer::state_proposal::StateProposal;

impl<R: Send + 'static> Raft<R> {
    /// Builds commands from this member's state if it leads, proposes them, and waits until they are applied. Returns
    /// their number. No other proposal waits for them.
    ///
    /// The state may lack the last commands before them in the log. So `build` gets those of these *pending* commands
    /// for which `is_relevant` holds, in order. Some of them may be applied already. Both functions run on the thread of
    /// the consensus, so they must be quick, and `build` must return no more than some hundred commands.
    ///
    /// # Errors
    /// `Dropped` if this member does not lead, or its term ends; `Unknown` at the deadline. In both cases the
    /// commands may still take effect. `Stopped`.
    pub async fn propose_after_pending(
        &self,
        is_relevant: fn(&[u8]) -> bool,
        build: impl FnOnce(&[Bytes]) -> Vec<Bytes> + Send + 'static,
        deadline: Instant,
    ) -> Result<usize, ProposeError> {
        let (appended, entry) = oneshot::channel();
        let proposal = StateProposal { is_relevant, build: Box::new(build), appended };
        let applied = async {
            let sent = self.shared.channels.submissions.send(Submission::FromState(proposal)).await;
            sent.map_err(|_| ProposeError::Stopped)?;
            let entry = entry.await.map_err(|_| ProposeError::Dropped)?;
            let Some((count, commit)) = entry else { return Ok(0) };
            let ForwardResult::Appended(index) = commit.result().await else {
                return Err(ProposeError::Dropped);
            };
            self.applied(index, deadline).await.map(|()| count).map_err(|_| ProposeError::Unknown)
        };
        timeout_at(deadline, applied).await.unwrap_or(Err(ProposeError::Unknown))
    }
}
