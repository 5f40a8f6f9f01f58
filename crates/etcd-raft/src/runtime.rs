//! What the tasks of a member share: their threads, their timeouts, and the first error.

pub(crate) mod first_error;
pub(crate) mod tasks;
pub(crate) mod timing;
