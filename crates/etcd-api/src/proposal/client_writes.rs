//! Proposes the commands of clients.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Kind, Reply};
use etcd_auth::Identity;
use etcd_grpc::deadline::Deadline;
use etcd_proto::etcdserverpb::RequestHeader;
use etcd_raft::RaftInternals;
use tokio::time::Instant;

use crate::Error;
use crate::admission::accounting::Admission;
use crate::authorization::authorizer::{Authorizer, MAX_ATTEMPTS, is_old_revision};
use crate::call::caller::Caller;
use crate::proposal::command::EncodedCommand;
use crate::proposal::proposer::{Proposer, note_failure};
use crate::proposal::quota::QuotaAlarm;

/// Adds the caller's user to a command, and reports the quotas that the command exceeds.
pub(crate) struct ClientWrites {
    pub(crate) raft: RaftInternals<Reply>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) quota: Arc<QuotaAlarm>,
    pub(crate) records_authors: bool,
}

impl ClientWrites {
    /// Proposes a command as the caller's user, and waits until this member has applied it.
    /// Returns the reply and its time. If a change of users or roles overtakes the command, that has no effect, and is
    /// proposed again for a caller that is still authenticated.
    pub(crate) async fn propose_for(
        &self,
        caller: &Caller,
        mut command: EncodedCommand,
        deadline: &Deadline,
    ) -> Result<(CommandResponse, Instant), Error> {
        let traced = caller.traced();
        let admitted = self.proposer.check_backlog(command.kind());
        admitted.map_err(|error| note_failure(traced, error))?;
        let mut attempts_left = MAX_ATTEMPTS;
        let reply = loop {
            attempts_left -= 1;
            let identity = self.authorizer.identify(caller, *deadline).await;
            let identity = identity.map_err(|error| note_failure(traced, error))?;
            if identity.is_anonymous()
                && self.authorizer.auth().is_enabled()
                && matches!(command.kind(), Kind::Put | Kind::DeleteRange | Kind::Txn)
                && !self.proposer.is_too_large(&command)
            {
                let refused = Box::pin(self.authorizer.refuse_anonymous_write(*deadline)).await;
                refused.map_err(|error| note_failure(traced, error))?;
            }
            let may_repeat = !identity.is_anonymous()
                && attempts_left > 0
                && self.authorizer.outlasts_changes(caller);
            self.append_caller(&mut command, caller, identity);
            let frozen = command.freeze();
            let copy = may_repeat.then(|| frozen.clone());
            let reply = self.proposer.propose_encoded(frozen, deadline, traced).await;
            match (&reply, copy) {
                (Ok((Err(refusal), _)), Some(copy)) if is_old_revision(refusal) => {
                    command = copy.without_caller();
                }
                _ => break reply,
            }
        };
        if matches!(reply, Ok((Err(etcd_apply::Refusal::PrefixQuota(_)), _))) {
            self.admission.budget().report("prefix-quota", &self.admission.client(caller));
        }
        let answer = reply.and_then(|(reply, ended)| Ok((reply?, ended)));
        answer.inspect(|(response, _)| caller.audit(|call| call.note_response(response)))
    }

    fn append_caller(&self, command: &mut EncodedCommand, caller: &Caller, identity: Identity) {
        let changes_keys =
            matches!(command.kind(), Kind::Put | Kind::DeleteRange | Kind::Txn | Kind::LeaseRevoke);
        let author = (changes_keys && self.records_authors).then(|| caller.author(&identity.user));
        if !identity.is_anonymous() {
            command.append_header(&identity.into());
        }
        if let Some(scope) = caller.scope() {
            command.keyspace_len = scope.uncounted_bytes();
        }
        if let Some(author) = author {
            command.append_author(&author);
        }
    }

    /// Proposes two changes of users or roles in one entry, so that nobody sees the state between them. Returns the
    /// response of the second.
    pub(crate) async fn propose_pair_for(
        &self,
        caller: &Caller,
        mut commands: [EncodedCommand; 2],
        deadline: &Deadline,
    ) -> Result<CommandResponse, Error> {
        self.proposer.check_backlog(commands[1].kind())?;
        let identity = self.authorizer.identify(caller, *deadline).await?;
        if !identity.is_anonymous() {
            let header = RequestHeader::from(identity);
            commands.iter_mut().for_each(|command| command.append_header(&header));
        }
        if commands.iter().any(|command| self.proposer.is_too_large(command)) {
            return Err(Error::RequestTooLarge);
        }
        let reply =
            self.raft.propose_pair(commands.map(EncodedCommand::into_bytes), deadline.at).await;
        let response = reply.map_err(|error| self.proposer.propose_error(error, deadline))??;
        caller.audit(|call| call.note_response(&response));
        Ok(response)
    }
}
