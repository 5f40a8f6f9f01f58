//! What linearizable reads need of a member.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Raft, RaftInternals};
use crate::{Position, ReadError};

impl<R: Send + 'static> Raft<R> {
    /// Waits until this member's state includes everything that was committed before the call. Then a local read is
    /// linearizable.
    ///
    /// # Errors
    /// No leader confirmed a read index in time, or this member did not apply the log up to there in time. After
    /// `LeaderChanged` the caller should try again at once.
    pub async fn wait_for_read_index(&self, deadline: Instant) -> Result<(), ReadError> {
        let (request, result) = oneshot::channel();
        let shared = &self.shared;
        if shared.peers.gate().is_closed() {
            return Err(ReadError::Stopped);
        }
        let applied = async {
            shared.channels.reads.send(request).await.map_err(|_| ReadError::Stopped)?;
            result.await.unwrap_or(Err(ReadError::Stopped))
        };
        tokio::select! {
            applied = applied => applied,
            () = tokio::time::sleep_until(deadline) => Err(ReadError::TimedOut),
            () = shared.tasks.stopping() => Err(ReadError::Stopped),
        }
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// Asks a quorum whether this member still leads. Returns its term and the read index; `None` if this member does
    /// not lead, or the quorum is silent for long.
    ///
    /// Each call sends messages. Concurrent callers should share one.
    pub async fn confirm_leader(&self) -> Option<Position> {
        self.shared.confirm_leader().await
    }

    /// When this member sent the latest message by which a quorum confirmed it as the leader; now if it is the only
    /// voter. `None` if there is none yet in this term.
    pub fn leader_confirmed(&self) -> Option<Instant> {
        self.shared.peers.leadership().confirmed(Instant::now())
    }

    /// The total time for which this member, as the leader of `term`, has had no quorum. A gap between the responses of a
    /// quorum counts if it is longer than an election timeout, and so does such a pause of the process. Responses that
    /// arrive steadily keep the quorum, however late they are.
    pub fn time_without_quorum(&self, term: u64) -> Duration {
        self.shared.peers.leadership().time_without_quorum(Instant::now(), term)
    }
}
