//! Replicates a state machine: one log in one order on every member. Wraps openraft.
//!
//! - [`Raft`] is a member's handle. It proposes commands, gets read indexes, changes the members, and transfers
//!   leadership.
//! - [`StateMachine`] is the replicated state. It applies each [`Entry`], and saves [`Applied`] with its changes.
//!   With a [`RunningChecksum`], a member whose state differs from the others finds that out.
//! - [`Options`] has the member, its cluster, and the way to connect to other members.
//!
//! For data of a member that does not run: [`force_new_cluster`] removes all other members, [`LogImport`] fills a new
//! log with the entries of another server, and [`replay`] applies the rest of a log to a copy of the state.
//! [`mark_joining`], [`mark_rejoining`] and [`mark_restored`] prepare the log of a new, an emptied and a restored member.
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
mod status;
mod entry;
mod applied;
mod first_error;
mod tasks;
mod timing;
mod leadership;
mod log;
mod gate;
mod peer_stream;
mod snapshot;
mod state_machine;
mod openraft_metrics;
mod disk_space;
mod outbound;
mod leader_clock;
mod leader_watch;
mod leadership_task;
mod proposer;
mod read_index;
mod member_change;
mod comparison;
mod channels;
mod inbound;
mod retention;
mod raft;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use applied::Applied;
pub use disk_space::DiskSpace;
pub use entry::{Entry, Payload, Proposal};
pub use error::{ChangeError, Error, ProposeError, ReadError, TransferError};
pub use gate::comparisons::Agreement;
pub use leader_clock::{LeaderClock, Stamp};
pub use log::force_new_cluster::{
    force_new_cluster, force_new_cluster_at, purge_applied, was_in_each_quorum,
};
pub use log::hard_state::HardState;
pub use log::identity::Identity;
pub use log::import::LogImport;
pub use log::stats::LogStats;
pub use log::status_record::{
    history_id, is_recovering, mark_imported, mark_joining, mark_rejoining, mark_restored,
};
pub use membership::{Membership, RaftMember};
pub use metrics::{Metrics, PeerMetrics, Transfers};
pub use peer_stream::message_stream::{ConnectFramed, calling_member};
pub use peer_stream::route::Connect;
pub use position::Position;
pub use raft::{Options, Progress, Raft, check_state};
pub use recovery::history::first_term;
pub use state_machine::checksum::RunningChecksum;
pub use state_machine::hooks::{Hooks, OnApplied};
pub use state_machine::replay::{read_entries, replay, replay_committed};
pub use state_machine::{StateHasher, StateMachine, StateMachineError};
pub use status::Status;
pub use tasks::BlockingExecutor;
