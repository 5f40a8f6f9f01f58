//! All that a recovery knows beside its source.

use crate::{DataCopy, Host, Options};

/// What is asked for, and which other copies exist.
#[derive(Debug, Clone, Default)]
pub struct Situation {
    /// The kind of recovery.
    pub task: Task,
    /// The flags that were given.
    pub options: Options,
    /// The data with which the member has served, the latest first.
    pub earlier: Vec<DataCopy>,
    /// The timelines of the member's backup.
    pub timelines: Vec<DataCopy>,
    /// Further states that clients have seen, such as that of a cluster which still runs.
    pub others: Vec<DataCopy>,
    /// For each timeline of the source's archive whose revisions are unknown, a sentence that says why.
    pub unreadable: Vec<String>,
    /// Whether another member of the restored cluster runs already.
    pub has_running_peer: bool,
    /// The Unix time of this host.
    pub now_micros: i64,
}

/// The kinds of recovery.
#[derive(Debug, Clone, Default)]
pub enum Task {
    /// Writes a snapshot, or new data directories for all members.
    #[default]
    RestoreAll,
    /// Writes a new data directory for one of several members.
    RestoreOne,
    /// Replaces the data of a member.
    RestoreInPlace(Box<Host>),
    /// Makes a single-member cluster of the source.
    Force(Survivor),
}

/// What the log of a forced member says of the writes that it may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survivor {
    /// It has no other members to remove, and no bump is given.
    Alone,
    /// No write was committed without it.
    InEachQuorum,
    /// The others may have had later writes.
    MayLackWrites,
}
