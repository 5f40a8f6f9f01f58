//! What two members tell each other when one opens a stream to the other.

use serde::{Deserialize, Serialize};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::Position;
use crate::log::status_record::{StatusRecord, encode};
use crate::peers::gate::incarnations::Incarnation;

pub(crate) const HEADER: &str = "x-raft-handshake-bin";
/// The protocol between members that this release speaks. A release raises it when it needs to know what others can do.
///
/// 3 adds the rules 1 of tenants (`proto/etcdserverpb/tenants.proto`).
pub(crate) const PROTOCOL: u32 = 3;
/// The oldest protocol that this release works with. It is that of 0.2.0.
pub(super) const OLDEST_PROTOCOL: u32 = 2;

/// Sent with the request and with the response.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Handshake {
    pub(crate) protocol: u32,
    pub(crate) record: StatusRecord,
    pub(crate) is_leader: bool,
    /// The end of the sender's log.
    pub(crate) last: Position,
    /// The sender's peer URLs. A member without data may know no others.
    pub(crate) urls: Vec<String>,
    /// Whether the sender knows that the receiver has run before.
    pub(crate) receiver_ran: bool,
    /// Sent as true and never read, as is `knows_roles`. Release 0.2.0 refuses a handshake without them.
    #[serde(skip_deserializing)]
    pub(crate) binds_terms: bool,
    #[serde(skip_deserializing)]
    pub(crate) knows_roles: bool,
    /// The sender's process.
    pub(crate) incarnation: Incarnation,
    /// Whether any member has refused the sender as a copy of another process. The sender tells it,
    /// since the receiver may be a different member, or may have restarted and forgotten.
    #[serde(rename = "is_copy")]
    pub(crate) is_refused_as_copy: bool,
}

impl Handshake {
    /// `None` if the sender is too old, or a proxy has dropped the header.
    pub(crate) fn read(metadata: &MetadataMap) -> Option<Handshake> {
        let handshake = serde_json::from_slice(&metadata.get_bin(HEADER)?.to_bytes().ok()?).ok();
        handshake.filter(|it: &Handshake| it.protocol >= OLDEST_PROTOCOL)
    }

    pub(crate) fn write(&self, metadata: &mut MetadataMap) {
        metadata.insert_bin(HEADER, MetadataValue::from_bytes(&encode(self)));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::peers::gate::Gate;

    /// A handshake as release 0.2.0 sends it.
    fn released() -> Value {
        json!({
            "protocol": 2, "record": {"status": "Active", "history": {"origin": "Bootstrap"}},
            "is_leader": false, "last": Position::default(), "urls": [], "receiver_ran": false,
            "binds_terms": true, "knows_roles": true, "incarnation": 7, "is_copy": false,
        })
    }

    fn read_after(change: impl FnOnce(&mut Value)) -> Option<u32> {
        let mut handshake = released();
        change(&mut handshake);
        let mut metadata = MetadataMap::new();
        metadata.insert_bin(HEADER, MetadataValue::from_bytes(&encode(&handshake)));
        Handshake::read(&metadata).map(|it| it.protocol)
    }

    fn read_without(field: &str) -> Option<u32> {
        read_after(|it| drop(it.as_object_mut().unwrap().remove(field)))
    }

    #[tokio::test]
    async fn a_handshake_has_every_field_that_the_last_release_demands() {
        let sent = Gate::of_active_member().handshake(etcd_membership::MemberId(2));
        let mut sent = serde_json::to_value(sent).unwrap();
        sent["incarnation"] = json!(7);
        // That release takes any protocol from its own on.
        assert_eq!(std::mem::replace(&mut sent["protocol"], json!(OLDEST_PROTOCOL)), PROTOCOL);
        for (field, value) in released().as_object().unwrap() {
            assert_eq!(sent[field], *value, "{field}");
        }
    }

    #[test]
    fn a_handshake_needs_a_protocol_that_is_not_too_old_and_no_unused_field() {
        assert_eq!(read_after(|_| ()), Some(OLDEST_PROTOCOL));
        assert_eq!(read_after(|it| it["protocol"] = json!(PROTOCOL + 1)), Some(PROTOCOL + 1));
        assert_eq!(read_after(|it| it["protocol"] = json!(OLDEST_PROTOCOL - 1)), None);
        assert_eq!(read_without("protocol"), None);
        assert_eq!(read_without("incarnation"), None);
        assert_eq!(read_without("binds_terms"), Some(OLDEST_PROTOCOL));
        assert_eq!(read_without("knows_roles"), Some(OLDEST_PROTOCOL));
        assert!(Handshake::read(&MetadataMap::new()).is_none());
    }
}
