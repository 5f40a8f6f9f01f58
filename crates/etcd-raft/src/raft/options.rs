//! The options of a member.

use std::sync::Arc;
use std::time::Duration;

use etcd_membership::{ClusterId, MemberId};
use etcd_peer_protocol::Connect;
use etcd_storage::Log;
use etcd_transport::Dialer;

use crate::{Hooks, Membership};

/// The options of a member. [`Options::new`] has defaults.
#[non_exhaustive]
pub struct Options {
    /// This member. The id 0 is reserved.
    pub member: MemberId,
    /// The member's cluster. Members of other clusters are refused.
    pub cluster: ClusterId,
    /// The server version, which other members log.
    pub version: &'static str,
    /// The members of a new cluster, the same on each of them; `None` for a member that is added later. Ignored if
    /// the log is not empty.
    pub bootstrap: Option<Membership>,
    /// How many members of `bootstrap` must answer before they elect their first leader.
    pub founding: Founding,
    /// This member's log.
    pub log: Log,
    /// Connects to other members.
    pub connect: Connect,
    /// How often a leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// The shortest time without a leader after which a follower campaigns.
    pub election_timeout: Duration,
    /// Entries applied between two snapshots. The log before a snapshot may be purged.
    pub snapshot_entries: u64,
    /// Entries kept before a snapshot for slow members.
    pub catch_up_entries: u64,
    /// Whether a member asks for pre-votes before it campaigns, so that it does not depose a live leader.
    pub pre_vote: bool,
    /// The most learners.
    pub max_learners: usize,
    /// A clock for the entries, and an observer of their application.
    pub hooks: Hooks,
}

/// How many founders it takes to begin a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Founding {
    /// All must answer. So a founder that has lost its directory always hears that the cluster exists.
    AllFounders,
    /// A majority is enough, as in etcd. A founder that has lost its directory and one that has never run can then begin
    /// the cluster a second time, and its earlier writes are lost.
    Majority,
}

impl Options {
    /// The options of a member that restarts or joins, with etcd's defaults: heartbeats every 100 ms, an election
    /// timeout of one second, pre-votes, a snapshot every 10,000 entries of which 5,000 are kept, and one learner.
    pub fn new(member: MemberId, cluster: ClusterId, log: Log, dialer: &Dialer) -> Options {
        let dialer = dialer.clone();
        Options {
            member,
            cluster,
            version: env!("CARGO_PKG_VERSION"),
            bootstrap: None,
            founding: Founding::AllFounders,
            log,
            connect: Arc::new(move |urls| dialer.peer_channel(urls).map_err(|it| it.to_string())),
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            snapshot_entries: 10_000,
            catch_up_entries: 5_000,
            pre_vote: true,
            max_learners: 1,
            hooks: Hooks::default(),
        }
    }
}
