//! What the tasks of a member share: their threads and the first error.

pub(crate) mod first_error;
pub(crate) mod tasks;
