//! Runs clients of all kinds against a cluster while a seeded plan of faults happens, and checks
//! everything that the clients saw.
//!
//! The nemesis injects a [`Fault`], heals it, and waits until every member serves again. Watchers
//! collect the events of every revision. That event log is the order in which the store has applied
//! all writes, so the checkers need no search. A [`Defect`] proves that they can find something.

mod violation;
mod fault;
mod defect;
mod event_log;
mod history;
mod linearizability;
mod proxy;
mod kv_client;
mod lease_client;
mod watch_client;
pub mod preload;
mod nemesis;
mod doctor;
mod operator;
mod final_state;
mod backup;
mod run;

pub use defect::Defect;
pub use fault::Fault;
pub use run::{Options, Report, run};
pub use violation::{Property, Violation};
