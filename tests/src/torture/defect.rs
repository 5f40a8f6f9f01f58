//! Defects that are planted around an unchanged server, to test the checkers.

use super::fault::Fault;

/// A planted defect. The proxy between clients and members causes it, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Defect {
    /// Linearizable reads are served without a read index.
    StaleRead,
    /// Some puts are acknowledged, but not applied.
    LostWrite,
    /// Some puts are applied twice.
    DuplicateWrite,
    /// Transactions ignore their comparisons.
    IgnoredCompare,
    /// Some watch responses are dropped.
    SkippedEvent,
    /// Some watch responses are delivered twice.
    DuplicateEvent,
    /// Progress notifications overtake events.
    EarlyProgress,
    /// Renewals are acknowledged, but do not reach the leader.
    EarlyExpiry,
    /// Locks are granted without waiting for their holder.
    SharedLock,
    /// A preloaded library skips `fdatasync`. In the simulation, the members skip their syncs themselves.
    LostSync,
    /// A killed member is restarted with `--force-new-cluster`, so its own vote elects it.
    UnsafeVote,
    /// A preloaded library leaks a file descriptor with each `fdatasync`.
    LeakedFile,
}

impl Defect {
    /// A fault during which the defect shows.
    pub fn revealing_fault(self) -> Fault {
        match self {
            Defect::StaleRead => Fault::Partition,
            Defect::LostSync => Fault::PowerCutAll,
            Defect::UnsafeVote => Fault::Kill,
            _ => Fault::ClockJump,
        }
    }
}
