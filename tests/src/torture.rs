//! Runs clients of all kinds against a cluster while a seeded plan of faults happens, and checks
//! everything that the clients saw.
//!
//! The nemesis injects a [`Fault`], heals it, and waits until every member serves again. Watchers
//! collect the events of every revision. That event log is the order in which the store has applied
//! all writes, so the checkers need no search. A [`Defect`] proves that they can find something.

mod violation;
mod rare;
mod fault;
mod defect;
mod client_kind;
mod plan;
mod options;
mod event_log;
mod versions;
mod access;
mod pace;
mod history;
mod view;
mod linearizability;
mod gaps;
mod proxy;
mod kv_client;
mod churn_client;
mod compactor;
mod crashes;
mod lease_client;
mod lease_id_client;
mod watch_client;
mod replay_client;
mod user_client;
mod tenant_client;
pub mod preload;
mod machines;
mod disk;
mod nemesis;
mod workload;
mod damage;
mod supervisor;
mod simulated_disk_faults;
mod disk_faults;
mod doctor;
mod operator;
mod final_state;
mod sampler;
mod backup;
mod recovered;
mod etcdutl;
mod recovery;
mod run;
mod real_machines;

pub use client_kind::ClientKind;
pub use defect::Defect;
pub use fault::Fault;
pub use options::Options;
pub use real_machines::run;
pub use run::Report;
pub use violation::{Property, Violation};

pub(crate) use disk::{Disk, Failures, Trouble};
pub(crate) use machines::{Link, Machines};
pub(crate) use nemesis::Nemesis;
pub(crate) use plan::Plan;
pub(crate) use rare::Rare;
pub(crate) use run::Run;
pub(crate) use workload::Workload;
