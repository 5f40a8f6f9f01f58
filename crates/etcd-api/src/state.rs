//! The options of a member's services, and their state that is not replicated.

pub(crate) mod overload;
pub(crate) mod limits;
pub(crate) mod alarm_lock;
pub(crate) mod stopping;
pub(crate) mod health;
pub(crate) mod reconfiguration;
pub(crate) mod keep_alive_batcher;
pub(crate) mod confirmations;
pub(crate) mod waiting_keys;
pub(crate) mod leases;
pub(crate) mod authentication;
pub(crate) mod request_metrics;
pub(crate) mod metrics;
pub(crate) mod api;
