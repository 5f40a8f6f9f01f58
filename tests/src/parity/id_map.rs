//! Translates the values that each server picks itself: lease ids, member ids and tokens.
//!
//! Generated requests contain placeholders. They are replaced by the server's own values in
//! requests, and back in responses. So two servers' responses can be compared wherever these values
//! occur: in keys, events and texts.

use super::call::Call;
use super::call_result::CallResult;
use super::caller::TOKEN_SLOTS;
use super::operation::Operation;
use super::placeholders::{OWN_MEMBER, PICKED, UNKNOWN_LEASE};
use super::service_response::ServiceResponse;
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::{Event, KeyValue};
use pb::compare::TargetUnion;
use pb::request_op::Request;
use pb::response_op::Response;

/// The maximum number of lease ids that a server picks.
const MAX_PICKED: i64 = 1 << 20;

/// The values that one server has picked.
#[derive(Debug, Default)]
pub(crate) struct IdMap {
    picked: Vec<i64>,
    member: u64,
    tokens: [Option<String>; TOKEN_SLOTS],
}

impl IdMap {
    /// Creates the map for a server whose first member has this id.
    pub(crate) fn of(member: u64) -> IdMap {
        IdMap { member, ..IdMap::default() }
    }

    /// The id of the first member.
    pub(crate) fn member(&self) -> u64 {
        self.member
    }

    /// How many lease ids the server has picked.
    pub(crate) fn picked(&self) -> usize {
        self.picked.len()
    }

    /// The token in a slot.
    pub(crate) fn token(&self, slot: usize) -> Option<String> {
        self.tokens.get(slot).cloned().flatten()
    }

    /// Replaces the placeholders in an operation by this server's values.
    pub(crate) fn resolve_operation(&self, mut operation: Operation) -> Operation {
        match &mut operation {
            Operation::Put(put) => self.resolve(&mut put.lease),
            Operation::Txn(txn) => self.resolve_txn(txn),
            Operation::Call(call) => match call {
                Call::LeaseGrant(request) => self.resolve(&mut request.id),
                Call::LeaseRevoke(request) => self.resolve(&mut request.id),
                Call::LeaseKeepAlive(request) => self.resolve(&mut request.id),
                Call::LeaseTimeToLive(request) => self.resolve(&mut request.id),
                Call::Alarm(request) if request.member_id == OWN_MEMBER => {
                    request.member_id = self.member;
                }
                _ => {}
            },
            _ => {}
        }
        operation
    }

    fn resolve(&self, id: &mut i64) {
        if (PICKED..PICKED + MAX_PICKED).contains(id) {
            let slot = usize::try_from(*id - PICKED).expect("the id is at least PICKED");
            // An unbound placeholder is sent as it is, and matches no lease.
            *id = self.picked.get(slot).copied().unwrap_or(*id);
        }
    }

    fn resolve_txn(&self, txn: &mut pb::TxnRequest) {
        for compare in &mut txn.compare {
            if let Some(TargetUnion::Lease(id)) = &mut compare.target_union {
                self.resolve(id);
            }
        }
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(Request::RequestPut(put)) => self.resolve(&mut put.lease),
                Some(Request::RequestTxn(nested)) => self.resolve_txn(nested),
                _ => {}
            }
        }
    }

    /// Stores the values that the server has picked, and replaces them by placeholders. `operation`
    /// is the generated one, with its placeholders.
    pub(crate) fn learn(&mut self, operation: &Operation, result: &mut CallResult) {
        if let (Operation::Call(call), CallResult::ServiceResponse(response)) =
            (operation, &mut *result)
        {
            match (call, response) {
                (Call::LeaseGrant(request), ServiceResponse::LeaseGrant(response))
                    if request.id == 0 =>
                {
                    self.picked.push(response.id);
                }
                (Call::Lock(request), ServiceResponse::Lock(response)) if request.lease == 0 => {
                    self.picked.extend(lease_of(&response.key));
                }
                (Call::Campaign(request), ServiceResponse::Campaign(response))
                    if request.lease == 0 =>
                {
                    self.picked.extend(response.leader.as_ref().map(|leader| leader.lease));
                }
                (Call::Authenticate(slot, _), ServiceResponse::Authenticate(response)) => {
                    let token = std::mem::take(&mut response.token);
                    response.token = token_kind(&token);
                    if let Some(stored) = self.tokens.get_mut(*slot) {
                        *stored = Some(token);
                    }
                }
                _ => {}
            }
        }
        self.mask(result);
    }

    fn mask(&self, result: &mut CallResult) {
        match result {
            CallResult::Range(response) => self.mask_range(response),
            CallResult::RangeStream(messages, _) => {
                let responses = messages.iter_mut().filter_map(|m| m.range_response.as_mut());
                responses.for_each(|response| self.mask_range(response));
            }
            CallResult::Put(response) => self.mask_kv(response.prev_kv.as_mut()),
            CallResult::DeleteRange(response) => {
                response.prev_kvs.iter_mut().for_each(|kv| self.mask_kv(Some(kv)));
            }
            CallResult::Txn(response) => self.mask_txn(response),
            CallResult::ServiceResponse(response) => self.mask_service_response(response),
            CallResult::Compact(_) | CallResult::HashKv(_) | CallResult::Failed(_) => {}
        }
    }

    fn mask_service_response(&self, response: &mut ServiceResponse) {
        match response {
            ServiceResponse::LeaseGrant(response) => self.mask_id(&mut response.id),
            ServiceResponse::LeaseKeepAlive(response) => self.mask_id(&mut response.id),
            ServiceResponse::LeaseTimeToLive(response) => {
                self.mask_id(&mut response.id);
                response.keys.iter_mut().for_each(|key| self.mask_key(key));
                // etcd returns them in random order.
                response.keys.sort();
            }
            ServiceResponse::LeaseLeases(response) => {
                for lease in &mut response.leases {
                    self.mask_id(&mut lease.id);
                    // A refused lock may have left a lease whose id is in no response.
                    if (UNKNOWN_LEASE..i64::MAX).contains(&lease.id) {
                        lease.id = UNKNOWN_LEASE;
                    }
                }
                // They are ordered by their remaining time, which depends on the clock.
                response.leases.sort_by_key(|lease| lease.id);
            }
            ServiceResponse::Lock(response) => self.mask_key(&mut response.key),
            ServiceResponse::Campaign(response) => {
                if let Some(leader) = &mut response.leader {
                    self.mask_key(&mut leader.key);
                    self.mask_id(&mut leader.lease);
                }
            }
            ServiceResponse::Leader(response) => self.mask_kv(response.kv.as_mut()),
            ServiceResponse::Alarm(response) => {
                for alarm in &mut response.alarms {
                    if alarm.member_id == self.member {
                        alarm.member_id = OWN_MEMBER;
                    }
                }
                // etcd keeps them in a map.
                response.alarms.sort_by_key(|alarm| (alarm.member_id, alarm.alarm));
            }
            ServiceResponse::Status(response) => {
                let (own, placeholder) = (format!("memberID:{} ", self.member), "memberID:OWN ");
                for error in &mut response.errors {
                    // Go prints one or two spaces between the fields of a message.
                    *error = format!("{error} ").replace("  ", " ").replace(&own, placeholder);
                }
                response.errors.sort();
            }
            ServiceResponse::Authenticate(_)
            | ServiceResponse::RoleGet(_)
            | ServiceResponse::Plain(..) => {}
        }
    }

    fn mask_range(&self, response: &mut pb::RangeResponse) {
        response.kvs.iter_mut().for_each(|kv| self.mask_kv(Some(kv)));
    }

    fn mask_txn(&self, response: &mut pb::TxnResponse) {
        for response in &mut response.responses {
            match &mut response.response {
                Some(Response::ResponseRange(range)) => self.mask_range(range),
                Some(Response::ResponsePut(put)) => self.mask_kv(put.prev_kv.as_mut()),
                Some(Response::ResponseDeleteRange(delete)) => {
                    delete.prev_kvs.iter_mut().for_each(|kv| self.mask_kv(Some(kv)));
                }
                Some(Response::ResponseTxn(txn)) => self.mask_txn(txn),
                None => {}
            }
        }
    }

    /// Replaces picked ids in events by placeholders.
    pub(crate) fn mask_events(&self, events: &mut [Event]) {
        for event in events {
            self.mask_kv(event.kv.as_mut());
            self.mask_kv(event.prev_kv.as_mut());
        }
    }

    fn mask_kv(&self, kv: Option<&mut KeyValue>) {
        let Some(kv) = kv else { return };
        self.mask_id(&mut kv.lease);
        self.mask_key(&mut kv.key);
    }

    fn mask_id(&self, id: &mut i64) {
        if let Some(slot) = self.picked.iter().position(|picked| picked == id) {
            *id = PICKED + slot as i64;
        }
    }

    /// The key of a lock or a candidate ends in its lease's id.
    fn mask_key(&self, key: &mut Bytes) {
        let Some(mut lease) = lease_of(key) else { return };
        let own = lease;
        self.mask_id(&mut lease);
        if lease != own {
            let name = &key[..key.len() - format!("{own:x}").len()];
            *key = [name, format!("{lease:x}").as_bytes()].concat().into();
        }
    }
}

/// The lease at the end of a key `NAME/HEX`.
fn lease_of(key: &[u8]) -> Option<i64> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let digits = std::str::from_utf8(&key[slash + 1..]).ok()?;
    i64::from_str_radix(digits, 16).ok()
}

/// Replaces a token by its kind.
fn token_kind(token: &str) -> String {
    let is_letters = |word: &str| word.len() == 16 && word.bytes().all(|b| b.is_ascii_alphabetic());
    let is_number = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_digit());
    match token.split('.').collect::<Vec<_>>()[..] {
        [letters, index] if is_letters(letters) && is_number(index) => "(simple)".to_owned(),
        [head, _, _] => format!("(signed: {head})"),
        _ => format!("(neither: {token})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picked_ids_are_translated_in_both_directions() {
        let id_map = IdMap { picked: vec![0x77, 0x1234], ..IdMap::of(9) };
        let mut kv = KeyValue { key: "p1/1234".into(), lease: 0x77, ..KeyValue::default() };
        id_map.mask_kv(Some(&mut kv));
        assert_eq!((&kv.key[..], kv.lease), (&b"p1/40000000001"[..], PICKED));
        let mut kv = KeyValue { key: "p1/12345".into(), lease: 5, ..KeyValue::default() };
        id_map.mask_kv(Some(&mut kv));
        assert_eq!((&kv.key[..], kv.lease), (&b"p1/12345"[..], 5));
        let generated =
            Operation::Call(Call::LeaseRevoke(pb::LeaseRevokeRequest { id: PICKED + 1 }));
        let Operation::Call(Call::LeaseRevoke(sent)) = id_map.resolve_operation(generated) else {
            panic!("another call")
        };
        assert_eq!(sent.id, 0x1234);
    }

    #[test]
    fn tokens_are_replaced_by_their_kind() {
        assert_eq!(token_kind("abcdefghijklmnOP.12"), "(simple)");
        assert_eq!(token_kind("abc.12"), "(neither: abc.12)");
        assert_eq!(token_kind("a.b.c"), "(signed: a)");
    }
}
