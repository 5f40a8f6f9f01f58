//! What two members tell each other when one opens a stream to the other.

use serde::{Deserialize, Serialize};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::Position;
use crate::gate::incarnations::Incarnation;
use crate::log::status_record::{StatusRecord, encode};

pub(crate) const HEADER: &str = "x-raft-handshake-bin";

/// Sent with the request and with the response. Releases up to 0.1.1 send none.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Handshake {
    pub(crate) record: StatusRecord,
    pub(crate) is_leader: bool,
    /// The end of the sender's log.
    pub(crate) last: Position,
    /// The sender's peer URLs. A member without data may know no others.
    pub(crate) urls: Vec<String>,
    /// Whether the sender knows that the receiver has run before.
    pub(crate) receiver_ran: bool,
    /// Whether the sender takes proposals that are bound to a term.
    #[serde(default)]
    pub(crate) binds_terms: bool,
    /// Whether the sender knows automatic promotions and leader priorities.
    #[serde(default)]
    pub(crate) knows_roles: bool,
    /// The sender's process.
    #[serde(default)]
    pub(crate) incarnation: Incarnation,
    /// Whether any member has refused the sender as a copy of another process. The sender tells it,
    /// since the receiver may be a different member, or may have restarted and forgotten.
    #[serde(default, rename = "is_copy")]
    pub(crate) is_refused_as_copy: bool,
}

impl Handshake {
    pub(crate) fn read(metadata: &MetadataMap) -> Option<Handshake> {
        serde_json::from_slice(&metadata.get_bin(HEADER)?.to_bytes().ok()?).ok()
    }

    /// The process that has sent this handshake; `EARLIER_RELEASE` if there was no handshake.
    pub(crate) fn incarnation(handshake: Option<&Handshake>) -> Incarnation {
        handshake.map_or(Incarnation::EARLIER_RELEASE, |it| it.incarnation)
    }

    pub(crate) fn write(&self, metadata: &mut MetadataMap) {
        metadata.insert_bin(HEADER, MetadataValue::from_bytes(&encode(self)));
    }
}
