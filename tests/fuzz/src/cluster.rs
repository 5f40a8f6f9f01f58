//! Two state machines that apply the same commands and must not diverge.

use bytes::Bytes;
use etcd_api::Limits;
use etcd_apply::{CommandResponse, Reply};
use etcd_nesting::{Deep, decode_command, decode_txn, encode};
use etcd_proto::etcdserverpb::request_op;
use etcd_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest,
    TxnRequest, WatchRequest,
};
use prost::Message;

use crate::input::{Kind, Request};
use crate::member::Member;
use crate::watchers::Watchers;

/// Two members: one serves the client, the other only applies the commands.
pub struct Cluster {
    serving: Member,
    follower: Member,
    watchers: Watchers,
    limits: Limits,
}

impl Default for Cluster {
    fn default() -> Cluster {
        Cluster::new()
    }
}

impl Cluster {
    /// Creates two empty members.
    pub fn new() -> Cluster {
        let (serving, follower) = (Member::new(), Member::new());
        let watchers = Watchers::new(&serving.views);
        Cluster { serving, follower, watchers, limits: Limits::default() }
    }

    /// Resets both members to the empty state.
    pub fn clear(&mut self) {
        self.serving.clear();
        self.follower.clear();
        self.watchers = Watchers::new(&self.serving.views);
    }

    /// Serves a request as a server does.
    ///
    /// # Panics
    ///
    /// When the request crashes a member, or makes the two diverge.
    pub fn serve(&mut self, request: &Request) {
        let message = request.message.clone();
        match request.kind {
            Kind::Range => {
                if let Some(range) = read::<RangeRequest>(message) {
                    self.range(range);
                }
            }
            Kind::Put => {
                let put = read::<PutRequest>(message);
                self.propose(
                    put.map(|put| InternalRaftRequest { put: Some(put), ..Default::default() }),
                );
            }
            Kind::DeleteRange => {
                let delete = read::<DeleteRangeRequest>(message);
                self.propose(delete.map(|delete| InternalRaftRequest {
                    delete_range: Some(delete),
                    ..Default::default()
                }));
            }
            Kind::Txn => self.txn(message),
            Kind::Compaction => {
                let compaction = read::<CompactionRequest>(message);
                self.propose(compaction.map(|compaction| InternalRaftRequest {
                    compaction: Some(compaction),
                    ..Default::default()
                }));
            }
            Kind::Watch => {
                if let Some(request) = read::<WatchRequest>(message) {
                    self.watchers.serve(request);
                }
            }
            // Commands in the raft log are not validated.
            Kind::Command => {
                let _ = self.execute(&message);
            }
        }
        self.watchers.check_notifications();
    }

    fn range(&mut self, range: RangeRequest) {
        let command = InternalRaftRequest { range: Some(range), ..Default::default() };
        if etcd_api::check_request(&command, &self.limits).is_err() {
            return;
        }
        let range = command.range.expect("it was just set");
        // A rejected request is fine; an internal error is not.
        if let Err(error) = self.serving.views.range(&range) {
            assert!(matches!(error, etcd_apply::Error::Refused(_)), "{range:?}: {error}");
        }
    }

    fn txn(&mut self, message: Bytes) {
        let Ok(txn) = decode_txn(message) else { return };
        assert!(decode_txn(encode(&*txn)).as_ref() == Ok(&txn), "the round trip differs");
        let read_only = is_flat_read_only(&txn).then(|| txn.clone());
        let command = InternalRaftRequest { txn: Some(txn.into_inner()), ..Default::default() };
        let reply = self.propose(Some(command));
        // A read-only transaction must give the same result on the read path as through the log.
        if let (Some(txn), Some(reply)) = (read_only, reply) {
            match (self.serving.views.read_txn(&txn, -1), reply) {
                (Ok(read), Ok(CommandResponse::Txn(applied))) => {
                    assert!(read == *applied, "{txn:?}")
                }
                (Err(etcd_apply::Error::Refused(read)), Err(applied)) => assert_eq!(read, applied),
                (read, applied) => panic!("{txn:?}: {read:?}, but {applied:?}"),
            }
        }
    }

    /// Validates and executes a command. Returns `None` if it is invalid.
    fn propose(&mut self, command: Option<InternalRaftRequest>) -> Option<Reply> {
        let command = Deep::new(command?);
        let validation = command.visit(|command| etcd_api::check_request(command, &self.limits));
        if validation.is_err() {
            return None;
        }
        let bytes = encode(&*command);
        assert!(decode_command(bytes.clone()).as_ref() == Ok(&command), "the round trip differs");
        Some(self.execute(&bytes))
    }

    fn execute(&mut self, command: &Bytes) -> Reply {
        let reply = self.serving.execute(command.clone(), true);
        let follower_reply = self.follower.execute(command.clone(), false);
        assert_eq!(reply.is_ok(), follower_reply.is_ok(), "{reply:?}, but {follower_reply:?}");
        assert_eq!(reply.as_ref().err(), follower_reply.as_ref().err());
        assert!(self.serving.rows() == self.follower.rows(), "the members differ");
        reply
    }
}

fn is_flat_read_only(txn: &TxnRequest) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure);
    operations
        .all(|operation| matches!(operation.request, Some(request_op::Request::RequestRange(_))))
}

/// Decodes a message, and checks that it survives an encoding round trip.
fn read<T: Message + Default + PartialEq>(bytes: Bytes) -> Option<T> {
    let message = T::decode(bytes).ok()?;
    let again = T::decode(Bytes::from(message.encode_to_vec()));
    assert!(again.as_ref() == Ok(&message), "the round trip differs");
    Some(message)
}
