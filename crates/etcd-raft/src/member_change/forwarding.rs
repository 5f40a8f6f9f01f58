//! Takes requests for changes of the members to the leader.

use etcd_membership::{Change, MemberId};
use etcd_peer_protocol::CallError;
use etcd_proto::raftpb::{Message, MessageType};
use tokio::sync::oneshot;
use tonic::Status;

use crate::leader::watch::{Leader, LeaderWatch};
use crate::member_change::encoding::{
    ChangeRequest, ChangeResult, request_from_wire, request_to_wire, result_from_wire,
    result_to_wire,
};
use crate::member_change::reconfiguration::{Context, MemberChanges, PendingChange, Promotion};
use crate::member_change::rejoin_point::commit_without;
use crate::peers::outbound::Purpose;

/// The way to whichever member leads. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ChangeForwarder {
    /// This member's own queue.
    pub(crate) changes: MemberChanges,
    pub(crate) context: Context,
    pub(crate) leader: LeaderWatch,
}

impl ChangeForwarder {
    /// Sends a request to the leader. `None` if the result is unknown.
    pub(crate) async fn send(
        &self,
        leader: &Leader,
        request: &ChangeRequest,
    ) -> Option<ChangeResult> {
        match leader {
            Leader::Unknown => Some(ChangeResult::NotLeader),
            Leader::This => self.serve(request).await,
            Leader::Other { member, urls } => {
                let connection = self.context.peers.connection(*member, urls, Purpose::Change);
                let response = connection.call(Message {
                    r#type: MessageType::MsgMemberChange.into(),
                    context: request_to_wire(request),
                    ..Message::default()
                });
                let mut watch = self.leader.clone();
                tokio::select! {
                    response = response => match response {
                        Ok(response) => result_from_wire(&response),
                        Err(CallError::Refused(_) | CallError::NotSent(_)) => {
                            Some(ChangeResult::NotLeader)
                        },
                        Err(CallError::Lost(_)) => None,
                    },
                    // A former leader may never respond.
                    _ = watch.changed_from(leader) => None,
                }
            }
        }
    }

    /// Handles a request of another member.
    pub(crate) async fn respond(&self, message: &Message) -> Result<Message, Status> {
        let request = request_from_wire(&message.context);
        let request = request.ok_or_else(|| Status::invalid_argument("an unreadable request"))?;
        let result = match request == ChangeRequest::RejoinPoint(MemberId(message.from)) {
            true => self.relay(&request).await,
            false => self.serve(&request).await,
        };
        Ok(Message { r#type: MessageType::MsgMemberChangeResp.into(), ..result_to_wire(result) })
    }

    /// Serves a request here. It is refused unless this member leads.
    async fn serve(&self, request: &ChangeRequest) -> Option<ChangeResult> {
        let (change, promotion) = match request.clone() {
            ChangeRequest::RejoinPoint(id) => {
                return commit_without(id, &self.context, self.leader.clone()).await;
            }
            ChangeRequest::Change(change) => (change, Promotion::OnRequest),
            ChangeRequest::AddAutoPromoted(member) => (Change::Add(member), Promotion::Automatic),
        };
        let (sender, result) = oneshot::channel();
        self.changes.send(PendingChange { change, promotion, result: sender }).await.ok()?;
        result.await.ok()
    }

    /// A rejoining member takes no stream of the leader, and may be unable to dial it. It asks this member for its term
    /// and its log next, so both must cover the leader's entry by then.
    async fn relay(&self, request: &ChangeRequest) -> Option<ChangeResult> {
        let result = self.send(&self.leader.current(), request).await?;
        if let ChangeResult::Applied(index) = result {
            self.context.applied.clone().wait_for(|applied| applied.index >= index).await.ok()?;
        }
        Some(result)
    }
}
