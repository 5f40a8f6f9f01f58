//! The parts of the budget. Each kind of load has its own, so that it cannot starve another.

/// What memory is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pool {
    /// Connections of clients.
    Connections,
    /// Open calls, with their headers, their buffers, and their small requests and responses.
    Streams,
    /// Watchers and their keys.
    Watchers,
    /// Connections to the peer listener.
    Peers,
    /// Large requests, from their first byte until their response.
    Requests,
    /// Large commands on their way through the log.
    Proposals,
    /// Responses with few keys, which do not queue behind lists.
    Responses,
    /// Lists, snapshots and other long responses.
    Lists,
    /// New events that watchers have not received.
    Events,
    /// Past events that were read for watchers.
    History,
    /// Hashes of the whole store.
    Hashes,
    /// Requests on long-lived streams that their handlers have not read yet.
    UnreadRequests,
    /// Commands of medium size on their way through the log. Further ones wait for [`Pool::Proposals`].
    MediumProposals,
    /// What a leader holds for other members: entries that they have not acknowledged, and their proposals.
    Replication,
    /// The threads of snapshots that are sent to clients. Their memory is in [`Pool::Lists`].
    Snapshots,
}

impl Pool {
    /// All pools, in the order of their declaration.
    pub const ALL: &[Pool] = &[
        Pool::Connections,
        Pool::Streams,
        Pool::Watchers,
        Pool::Peers,
        Pool::Requests,
        Pool::Proposals,
        Pool::Responses,
        Pool::Lists,
        Pool::Events,
        Pool::History,
        Pool::Hashes,
        Pool::UnreadRequests,
        Pool::MediumProposals,
        Pool::Replication,
        Pool::Snapshots,
    ];

    /// The least capacity of a pool in bytes. [`Pool::Hashes`] and [`Pool::Snapshots`] never have more.
    pub const MIN_BYTES: usize = 8 << 20;

    /// These pools share half of the budget.
    pub(crate) const LONG_LIVED: [Pool; 3] = [Pool::Connections, Pool::Streams, Pool::Watchers];

    /// The name in metrics and in the log.
    pub fn name(self) -> &'static str {
        match self {
            Pool::Connections => "connections",
            Pool::Streams => "streams",
            Pool::Watchers => "watchers",
            Pool::Peers => "peers",
            Pool::Requests => "requests",
            Pool::Proposals => "proposals",
            Pool::Responses => "responses",
            Pool::Lists => "lists",
            Pool::Events => "events",
            Pool::History => "history",
            Pool::Hashes => "hashes",
            Pool::UnreadRequests => "unread-requests",
            Pool::MediumProposals => "medium-proposals",
            Pool::Replication => "replication",
            Pool::Snapshots => "snapshots",
        }
    }

    /// The most that the pool gets of a budget of `bytes`.
    pub(crate) fn share(self, bytes: usize) -> usize {
        let percent = bytes / 100;
        match self {
            Pool::Connections | Pool::Streams | Pool::Watchers => 45 * percent,
            Pool::Lists => 17 * percent,
            Pool::Requests => 7 * percent,
            Pool::History => 5 * percent,
            // Small writes wait in the log behind these, however much memory there is.
            Pool::Proposals => (5 * percent).min(32 << 20),
            Pool::MediumProposals => percent.min(16 << 20),
            Pool::Responses | Pool::Events => 4 * percent,
            Pool::UnreadRequests => 3 * percent,
            Pool::Peers | Pool::Replication => 2 * percent,
            Pool::Hashes | Pool::Snapshots => 0,
        }
    }
}
