//! The channels to the tasks of a member's consensus.

use crate::member_change::forwarding::ChangeForwarder;
use crate::requests::proposer::{Forwards, Submissions};
use crate::requests::read_index::ReadRequests;

/// For commands, for reads and for changes of the members. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Channels {
    pub(crate) submissions: Submissions,
    pub(crate) forwards: Forwards,
    pub(crate) reads: ReadRequests,
    pub(crate) member_changes: ChangeForwarder,
}
