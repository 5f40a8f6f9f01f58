//! Who leads: the timers of elections, the detection of a failed leader, and transfers.

pub(crate) mod check_quorum;
pub(crate) mod leader_liveness;
pub(crate) mod leader;
pub(crate) mod leader_loss;
pub(crate) mod election_log;
pub(crate) mod timers;
pub(crate) mod leader_failure;
pub(crate) mod transfer;
pub(crate) mod unreachable_leader;
pub(crate) mod keeping_up;
pub(crate) mod priority;
