//! The leader of a running member: who it is, its clock, and the task that follows the rules of etcd-leadership.

pub(crate) mod clock;
pub(crate) mod watch;
pub(crate) mod task;
