//! The gRPC services of a member.
//!
//! - [`routes`] makes the services of an [`Api`], the state that they share.
//! - [`add_peer_routes`] adds the services that other members call. [`promoter`] is the handler with which
//!   earlier releases promote learners over plain HTTP.
//! - [`expire_leases`], [`auto_compact`] and [`raise_alarms`] run for as long as the member does. The first two
//!   act only while it leads.
//! - [`Error`] is the table of errors and their gRPC statuses. No other module makes a status for an error of
//!   etcd.
//! - [`Leases`], [`Authentication`], [`Reconfiguration`], [`Health`] and [`Limits`] have the options and the
//!   state of their services.
//! - [`Metrics`] counts calls, and registers the metrics of the member.
//!
//! A service checks a request, proposes a command or waits for a read index, and completes the header of
//! the response.
//!
//! Never in this crate: replicated state, storage writes, listeners.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod error_conversion;
mod overload;
mod limits;
mod grpc_options;
mod request_checks;
mod txn_duplicate_keys;
mod command_check;
mod header_lookup;
mod deadline;
mod alarm_lock;
mod stopping;
mod health;
mod reconfiguration;
mod keep_alive_batcher;
mod confirmations;
mod waiting_keys;
mod local_lease_state;
mod authentication;
mod methods;
mod metrics;
mod api;
mod member_metrics;
mod require_leader;
mod caller;
mod auth_log;
mod authorization;
mod admission;
mod admitted_body;
mod admitted_stream;
mod encoded_command;
mod reads;
mod span_attributes;
mod proposals;
mod quota;
mod grpc_checks;
mod interceptor;
mod request_stats;
mod slow_read;
mod leader_id;
mod counted_body;
mod traced_body;
mod status_compat;
mod message_decoder;
mod encoded_range_response;
mod unary_fast_path;
mod request_decoding;
mod long_response;
mod paged_response;
mod pages;
mod long_reads;
mod write_admission;
mod counted_write;
mod range_stream;
mod txn_decoder;
mod needed_values;
mod kv;
mod lease_leadership;
mod lease_leader;
mod member_changes;
mod promotion_client;
mod promotion;
mod cluster;
mod health_service;
mod member_status;
mod snapshot;
mod downgrade;
mod maintenance;
mod write_response;
mod put_route;
mod txn_route;
mod delete_route;
mod range_route;
mod encoded_watch_response;
mod watch_response;
mod watch_frames;
mod watch_permit;
mod watch_call;
mod watch_route;
mod lease_expiry;
mod lease_renewals;
mod auto_compaction;
mod lease_peer;
mod waiting_keys_peer;
mod promotion_peer;
mod peer_routes;
mod ordered_renewals;
mod keep_alive_stream;
mod lease;
mod concurrency;
mod lock;
mod election;
mod login;
mod auth;
mod routes;
pub mod proxy;
mod deprecated;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod auth_tests;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod concurrency_tests;
#[cfg(test)]
mod service_tests;
#[cfg(test)]
mod watch_tests;
#[cfg(test)]
mod maintenance_tests;
#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod promotion_tests;
#[cfg(test)]
mod downgrade_tests;
#[cfg(test)]
mod health_tests;
#[cfg(test)]
mod metrics_tests;
#[cfg(test)]
mod quota_tests;

pub use alarm_lock::AlarmLock;
pub use api::{Api, Versions};
pub use authentication::{Authentication, AuthenticationOptions, keep_tokens_fresh, reap_tokens};
pub use auto_compaction::{Retention, auto_compact};
pub use command_check::check_request;
pub use counted_body::ResponseBody;
#[expect(deprecated, reason = "programs that use the earlier names still compile")]
pub use deprecated::{Alarming, Answer, Sent, check_shape, compact_by_itself};
pub use error::Error;
pub use health::{Defragmenting, Health};
pub use lease_expiry::expire_leases;
pub use limits::Limits;
pub use local_lease_state::{LeaseOptions, Leases};
pub use member_metrics::Feature;
pub use metrics::{Detail, Metrics};
pub use overload::Overload;
pub use peer_routes::add_peer_routes;
pub use promotion::promoter;
pub use quota::raise_alarms;
pub use reconfiguration::{Reconfiguration, Strictness};
pub use routes::{ResponseFuture, Services, routes};
pub use stopping::Stopping;
