//! Proposes commands, and waits for their replies.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use etcd_apply::{CommandResponse, Kind, Outcome, Reply, Views};
use etcd_grpc::deadline::{Deadline, SetBy};
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_raft::{ProposeError, RaftInternals};
use etcd_spans::Request;
use tokio::time::Instant;

use crate::admission::accounting::Admission;
use crate::call::request_metrics::RequestType;
use crate::call::span_attributes::{APPLY, COMMIT};
use crate::proposal::command::EncodedCommand;
use crate::{Error, Limits, Metrics};

/// The trace event of a proposal that is sent, as in etcd.
const PROPOSED: &str = "Send raft proposal";
/// The trace event of its reply.
const REPLIED: &str = "Receive raft result";

/// Sends commands to Raft, and converts its errors to etcd's.
pub(crate) struct Proposer {
    pub(crate) raft: RaftInternals<Reply>,
    pub(crate) views: Views,
    pub(crate) member_id: MemberId,
    pub(crate) limits: Limits,
    pub(crate) metrics: Metrics,
    pub(crate) admission: Arc<Admission>,
}

impl Proposer {
    /// Proposes a command of this member, without a user.
    pub(crate) async fn propose(
        &self,
        command: &InternalRaftRequest,
        deadline: Deadline,
    ) -> Result<CommandResponse, Error> {
        let command = EncodedCommand::of(command);
        self.check_backlog(command.kind())?;
        Ok(self.propose_encoded(command, &deadline, None).await?.0?)
    }

    /// Proposes a command of this member that writes keys. While authentication is enabled, that needs a
    /// user, and `root` exists.
    pub(crate) async fn propose_as_root(
        &self,
        command: &InternalRaftRequest,
        deadline: Deadline,
    ) -> Result<CommandResponse, Error> {
        let mut command = EncodedCommand::of(command);
        self.check_backlog(command.kind())?;
        let store = self.views.auth.store();
        if store.is_enabled() {
            command.append_header(&store.root().into());
        }
        Ok(self.propose_encoded(command, &deadline, None).await?.0?)
    }

    pub(crate) fn check_backlog(&self, kind: Kind) -> Result<(), Error> {
        match self.limits.overload.admits(kind, self.raft.backlog()) {
            true => Ok(()),
            false => Err(Error::TooManyRequests),
        }
    }

    pub(crate) fn is_too_large(
        &self,
        command: &EncodedCommand<impl AsRef<[u8]> + Into<Bytes>>,
    ) -> bool {
        command.len_in_etcd(self.member_id) > self.limits.max_request_bytes
    }

    pub(crate) async fn propose_encoded(
        &self,
        mut command: EncodedCommand<impl AsRef<[u8]> + Into<Bytes>>,
        deadline: &Deadline,
        traced: Option<&Request>,
    ) -> Result<(Reply, Instant), Error> {
        let kind = command.kind();
        let reply = if self.is_too_large(&command) {
            Err(Error::RequestTooLarge)
        } else {
            let (paged, command) =
                (command.paged.take(), self.admission.charge_command(command.into_bytes()));
            let on_id = move |id| {
                if let Some(results) = paged {
                    self.views.page_results(id, &results);
                }
            };
            let reply = match traced {
                None => self.raft.propose_with_id(command, deadline.at, on_id).await,
                Some(request) => {
                    Box::pin(self.propose_traced(request, command, deadline.at, on_id)).await
                }
            };
            reply.map_err(|error| self.propose_error(error, deadline))
        };
        // A command that is refused when it is applied counts as successful here, as in etcd.
        let outcome = if reply.is_ok() { Outcome::Done } else { Outcome::Refused };
        let ended = Instant::now();
        let took = ended.saturating_duration_since(deadline.started);
        self.metrics.requests().observe(RequestType::Command(kind), outcome, took);
        Ok((reply.map_err(|error| note_failure(traced, error))?, ended))
    }

    /// The error for a command that had no reply before its deadline.
    pub(crate) fn timeout_error(&self, deadline: &Deadline) -> Error {
        self.propose_error(ProposeError::NotAccepted, deadline)
    }

    /// The error for a command without a reply.
    pub(super) fn propose_error(&self, error: ProposeError, deadline: &Deadline) -> Error {
        match error {
            // etcd's Go client repeats even a write that gets `DeadlineExceeded` before its own deadline.
            ProposeError::Unknown if Instant::now() < deadline.at => {
                self.timeout_cause(deadline.started)
            }
            late @ (ProposeError::NotAccepted | ProposeError::Unknown) => {
                // Without a leader no member accepts the proposal, and etcd returns the context's error.
                // etcd accepts a proposal that waits in the queue here.
                let is_accepted =
                    late == ProposeError::Unknown || self.raft.had_leader_since(deadline.started);
                match deadline.set_by {
                    SetBy::Member if is_accepted => self.timeout_cause(deadline.started),
                    // At the client's deadline etcd's gRPC library resets the stream without a status.
                    // Clients report that as this error.
                    SetBy::Client | SetBy::Member => Error::DeadlineExceeded,
                }
            }
            ProposeError::Dropped if self.raft.lacks_disk_space() => Error::NoSpace,
            // Too many proposals wait for a leader. Clients do not retry etcd's "raft proposal dropped".
            ProposeError::Dropped => Error::NoLeader,
            ProposeError::Stopped => Error::Stopped,
        }
    }

    /// Proposes a command, and adds the times of its commit and its application to the trace.
    async fn propose_traced(
        &self,
        request: &Request,
        command: Bytes,
        deadline: Instant,
        on_id: impl FnOnce(u64),
    ) -> Result<Reply, ProposeError> {
        request.note(PROPOSED);
        let sent = SystemTime::now();
        let mut expected = None;
        let expect = |id| {
            on_id(id);
            expected = Some(request.expect(id));
        };
        let reply = self.raft.propose_with_id(command, deadline, expect).await?;
        if let Some((started, ended)) = expected.and_then(|expected| expected.applied()) {
            request.past_step(COMMIT, sent, started);
            request.past_step(APPLY, started, ended);
        }
        request.note(REPLIED);
        Ok(reply)
    }

    /// The error of etcd for a command that was accepted at `started` and not applied in time.
    fn timeout_cause(&self, started: Instant) -> Error {
        let state = LeaderState {
            elected: self.raft.elected(),
            has_leader: self.raft.leader().is_some(),
            is_connected: self.raft.is_connected_since(started),
        };
        state.timeout_error(started, self.raft.election_timeout())
    }
}

/// Adds an error that is not the command's own to the trace.
pub(crate) fn note_failure(traced: Option<&Request>, error: Error) -> Error {
    if let Some(request) = traced {
        request.fail(&error.to_string());
    }
    error
}

/// The state of the leader, from which the cause of a timeout is guessed.
struct LeaderState {
    /// When this member last became the leader.
    elected: Option<Instant>,
    has_leader: bool,
    /// Whether the connection to the leader, or the leader's to a quorum, lasted during the request.
    is_connected: bool,
}

impl LeaderState {
    fn timeout_error(&self, started: Instant, election_timeout: Duration) -> Error {
        let after_failure =
            |elected: Instant| started < elected && elected < started + election_timeout * 2;
        if self.elected.is_some_and(after_failure) {
            Error::TimeoutDueToLeaderFail
        } else if self.has_leader && !self.is_connected {
            Error::TimeoutDueToConnectionLost
        } else {
            Error::Timeout
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unknown_outcome_before_the_deadline_is_not_deadline_exceeded() {
        let harness = crate::harness::Harness::alone().await;
        let mut deadline = Deadline::own(Duration::from_secs(3600));
        deadline.set_by = SetBy::Client;
        let error =
            harness.services.components.proposer.propose_error(ProposeError::Unknown, &deadline);
        assert_eq!(error.code(), tonic::Code::Unavailable);
    }

    #[test]
    fn the_error_names_the_probable_cause_of_a_timeout_as_in_etcd() {
        let election_timeout = Duration::from_secs(1);
        let started = Instant::now();
        let error = |elected_after: Option<u64>, has_leader, is_connected| {
            let elected = elected_after.map(|ms| started + Duration::from_millis(ms));
            LeaderState { elected, has_leader, is_connected }
                .timeout_error(started, election_timeout)
        };
        assert_eq!(error(None, true, true), Error::Timeout);
        assert_eq!(error(None, true, false), Error::TimeoutDueToConnectionLost);
        assert_eq!(
            error(None, false, false),
            Error::Timeout,
            "there is no leader to be connected to"
        );
        // This member was elected within two election timeouts after the request.
        assert_eq!(error(Some(0), true, true), Error::Timeout);
        for connected in [true, false] {
            assert_eq!(error(Some(1), true, connected), Error::TimeoutDueToLeaderFail);
            assert_eq!(error(Some(1999), true, connected), Error::TimeoutDueToLeaderFail);
        }
        assert_eq!(error(Some(2000), true, true), Error::Timeout);
    }
}
