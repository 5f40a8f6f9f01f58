//! Differential testing: a real etcd (the reference) and the server under test (the subject) get
//! the same random operations, one at a time, and their responses must match field by field.
//!
//! - [`Generator`] generates sequences of [`Operation`]s from a seed.
//! - [`run`] sends them to pairs of servers, and shrinks each difference to a behaviour script.
//! - [`Load`] sends them to one cluster whose members come and go, and compares no responses.
//!
//! These modules handle what cannot be compared directly:
//!
//! - `watch_compare`: the order of responses on a watch stream, and etcd's races around `prev_kv`
//! - `sort_ties`: the order of keys with equal sort values
//! - `ttl_tolerance`, `pair::expiry`: results that depend on clocks
//! - `id_map`: ids and tokens that each server picks itself
//! - `pair::concurrency`: locks and campaigns that block
//! - `version_quirks`: the behaviour of older etcd versions
//! - `generate`, `event_history`: requests that crash a real etcd
//!
//! The harness never sleeps: it computes which responses must arrive, and waits for them.
//!
//! Half of the sequences run with authentication enabled. Each step is sent as a [`Caller`].
//! With [`Subject::Keyspace`], the calls about users, alarms, hashes and members are skipped.

pub mod relative_revision;
pub mod caller;
pub mod call;
pub mod placeholders;
pub mod operation;
mod print;
mod rpc_error;
mod service_response;
mod call_result;
mod id_map;
mod difference;
mod watch_stream;
mod watch_log;
mod watch_compare;
mod event_history;
mod watch_pair;
mod side;
mod recorder;
mod version_quirks;
mod sort_ties;
mod ttl_tolerance;
mod counts;
mod tokens;
mod reference;
mod servers;
mod pair;
pub mod generate;
mod shrink;
mod run;
mod load;

pub use call::Call;
pub use call_result::CallResult;
pub use caller::Caller;
pub use counts::Counts;
pub use difference::Difference;
pub use generate::{Generator, SEQUENCES_PER_STORE};
pub use load::{Acknowledged, Load};
pub use operation::{Operation, Step};
pub use pair::Counterexample;
pub use reference::Program;
pub use rpc_error::RpcError;
pub use run::{Case, Options, Outcome, Progress, run};
pub use servers::Subject;
pub use service_response::ServiceResponse;

/// The servers' request size limit. It is small, so that some requests exceed it, and so that range
/// streams and watch responses, whose message sizes depend on it, are split.
pub const MAX_REQUEST_BYTES: usize = 64 << 10;

/// The size at which a watch response is fragmented, if the watcher allows that.
const MAX_RESPONSE_BYTES: usize = MAX_REQUEST_BYTES + (512 << 10);
