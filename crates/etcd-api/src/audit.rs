//! Describes calls for the audit log.

pub(crate) mod classes;
pub(crate) mod subject;
pub(crate) mod audited_call;
