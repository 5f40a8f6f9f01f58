//! The entries of the log, for the state machine.

use bytes::Bytes;

use crate::{Membership, Position};

/// A committed entry of the log.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The entry's term and index.
    pub position: Position,
    /// The entry's contents.
    pub payload: Payload,
}

impl Entry {
    /// The entry's commands; none if it has another payload.
    pub fn proposals(&self) -> &[Proposal] {
        match &self.payload {
            Payload::Commands(proposals) => proposals,
            Payload::Blank | Payload::Membership(_) => &[],
        }
    }
}

/// The contents of an entry.
#[derive(Debug, Clone)]
pub enum Payload {
    /// The first entry of a new leader.
    Blank,
    /// Commands, in the order in which they take effect.
    Commands(Vec<Proposal>),
    /// A new membership.
    Membership(Membership),
}

/// A proposed command.
#[derive(Clone)]
pub struct Proposal {
    /// The id by which the proposing member finds the caller.
    pub id: u64,
    /// The encoded command.
    pub command: Bytes,
    /// Whether a caller on this member waits for the reply. If not, the state machine may return a cheaper one. It
    /// must not change the state.
    pub awaited: bool,
}

impl std::fmt::Debug for Proposal {
    /// Shows only the size of the command: it may contain secrets.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Proposal")
            .field("id", &self.id)
            .field("command_bytes", &self.command.len())
            .field("awaited", &self.awaited)
            .finish()
    }
}

/// The commands of these entries, in order.
pub(crate) fn proposals(entries: &[Entry]) -> impl Iterator<Item = &Proposal> {
    entries.iter().flat_map(Entry::proposals)
}
