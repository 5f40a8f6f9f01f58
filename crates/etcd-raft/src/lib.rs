//! Replicates a state machine: one log in one order on every member. Wraps openraft.
//!
//! - [`Raft`] is a member's handle. It proposes commands, gets read indexes, changes the members, and transfers
//!   leadership.
//! - [`StateMachine`] is the replicated state. It applies each [`Entry`], and saves [`Applied`] with its changes.
//! - [`Options`] has the member, its cluster, and the way to connect to other members.
//!
//! For data of a member that does not run: [`force_new_cluster`] removes all other members, [`LogImport`] fills a new
//! log with the entries of another server, and [`replay`] applies the rest of a log to a copy of the state.
//! [`mark_rejoining`] and [`mark_restored`] prepare the log of a member that has lost its data, or was restored.
//!
//! Never in this crate: the meaning of a command. Never in its interface: openraft's types.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod openraft_types;
mod position;
mod recovery;
mod membership;
mod error;
mod metrics;
mod log_stats;
mod status;
mod entry;
mod applied;
mod state_machine;
mod retention_pins;
mod lagging_followers;
mod tasks;
mod first_error;
mod log_records;
mod log_store;
mod identity;
mod hard_state;
mod status_record;
mod handshake;
mod gate;
mod log_import;
mod divergence;
mod force_new_cluster;
mod pending_reads;
mod waiters;
mod codec;
mod acknowledged_log;
mod peer_route;
mod framing;
mod message_stream;
mod peer_call;
mod pending_calls;
mod keep_alive;
mod message_counts;
mod reverse_calls;
mod backoff;
mod peer_log;
mod connection_driver;
mod peer_connection;
mod confirmations;
mod thrifty;
mod append_stream;
mod snapshot;
mod snapshot_transfer;
mod state_machine_adapter;
mod replay;
mod openraft_metrics;
mod timing;
mod disk_space;
mod network;
mod check_quorum;
mod leader_liveness;
mod leader;
mod leader_loss;
mod election_log;
mod member_log;
mod timers;
mod leader_failure;
mod transfer;
mod unreachable_leader;
mod proposal_queue;
mod state_proposal;
mod batch_window;
mod proposer;
mod leader_confirmation;
mod read_index;
mod member_change_codec;
mod reconfiguration;
mod report;
mod rejoin;
mod status_monitor;
mod channels;
mod message_handler;
mod incoming_stream;
mod peer_service;
mod retention;
mod raft;
mod deprecated;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use applied::Applied;
#[expect(deprecated, reason = "programs that use the earlier names still compile")]
pub use deprecated::{Figures, LogFacts, PeerFigures, make_alone};
pub use disk_space::DiskSpace;
pub use entry::{Entry, Payload, Proposal};
pub use error::{ChangeError, Error, ProposeError, ReadError, TransferError};
pub use force_new_cluster::force_new_cluster;
pub use hard_state::HardState;
pub use identity::Identity;
pub use log_import::LogImport;
pub use log_stats::LogStats;
pub use membership::{Membership, RaftMember};
pub use message_stream::ConnectFramed;
pub use metrics::{Metrics, PeerMetrics, Transfers};
pub use peer_route::Connect;
pub use position::Position;
pub use raft::{Options, Progress, Raft, check_state};
pub use replay::{replay, replay_committed};
pub use state_machine::{StateMachine, StateMachineError};
pub use status::Status;
pub use status_record::{is_recovering, mark_rejoining, mark_restored};
pub use tasks::BlockingExecutor;
