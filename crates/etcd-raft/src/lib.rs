//! Replicates a state machine: one log in one order on every member. Wraps openraft.
//!
//! A program needs three types, and the README below has a whole one:
//!
//! - [`StateMachine`] is the replicated state. It applies each [`Entry`]. Only three of its methods have no default.
//! - [`Options`] has the member, its cluster and its log.
//! - [`Raft`] is a member's handle. It proposes commands, gets read indexes, changes the members, and transfers
//!   leadership. [`Raft::status`] has its view of the cluster.
//!
//! With a [`RunningChecksum`], a member whose state differs from the others finds that out. [`force_new_cluster`] makes
//! a stopped member the only one, and [`mark_rejoining`] prepares the log of one that has lost its data.
//!
//! Never in this crate: the meaning of a command. Never in its interface: openraft's types.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod recovery;
mod types;
mod runtime;
mod log;
mod peers;
mod state_machine;
mod openraft_metrics;
mod leader;
mod requests;
mod member_change;
mod comparison;
mod inbound;
mod retention;
mod raft;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use etcd_peer_protocol::Connect;
pub use log::force_new_cluster::force_new_cluster;
pub use log::identity::Identity;
pub use log::status_record::mark_rejoining;
pub use peers::disk_space::DiskSpace;
pub use peers::gate::comparisons::Agreement;
pub use raft::{Founding, Options, Raft};
pub use state_machine::checksum::RunningChecksum;
pub use state_machine::hooks::{Hooks, OnApplied};
pub use state_machine::{StateHasher, StateMachine, StateMachineError};
pub use types::applied::Applied;
pub use types::entry::{Entry, Payload, Proposal};
pub use types::error::{ChangeError, Error, ProposeError, ReadError, TransferError};
pub use types::membership::{Membership, RaftMember};
pub use types::metrics::{Metrics, PeerMetrics, Transfers};
pub use types::position::Position;
pub use types::status::Status;

// What only etcd's server and its tools need. It can change in any release.
#[doc(hidden)]
pub use {
    etcd_peer_protocol::ConnectFramed,
    leader::clock::{LeaderClock, Stamp},
    log::force_new_cluster::{
        force_new_cluster_at, force_new_history, purge_applied, was_in_each_quorum,
    },
    log::hard_state::HardState,
    log::import::LogImport,
    log::stats::LogStats,
    log::status_record::{history_id, is_recovering, mark_imported, mark_joining, mark_restored},
    peers::peer_stream::route::calling_member,
    peers::peer_stream::tunnel::Tunnel,
    raft::{Progress, RaftInternals, check_state},
    recovery::history::first_term,
    runtime::tasks::BlockingExecutor,
    state_machine::replay::{read_entries, replay, replay_committed},
    types::features::{ReplicatedFeature, UsedFeatures},
};
