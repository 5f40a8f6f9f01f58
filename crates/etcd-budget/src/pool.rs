//! The kinds of memory in the account, and how much of the free memory each may take.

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
    /// Large requests, from their admission until their response.
    Requests,
    /// Large commands on their way through the log.
    Proposals,
    /// Responses with few keys, and the operations of large txns with their results.
    Responses,
    /// Lists, snapshots and other long responses.
    Lists,
    /// New events that watchers have not received.
    Events,
    /// Past events that were read for watchers.
    History,
    /// Hashes of the whole store.
    Hashes,
    /// What HTTP/2 may buffer of requests that wait for memory or for their handler.
    UnreadRequests,
    /// Commands of medium size on their way through the log. Further ones wait for [`Pool::Proposals`].
    MediumProposals,
    /// What a leader holds for other members: entries that they have not acknowledged, and their proposals.
    Replication,
    /// The number of snapshots that are sent to clients. Their memory is in [`Pool::Lists`].
    Snapshots,
    /// Long messages of the JSON gateway. Their calls may hold any other pool, and wait for none while they hold this one.
    Json,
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
        Pool::Json,
    ];

    /// The least capacity of a pool in bytes. [`Pool::Hashes`] and [`Pool::Snapshots`] never have more.
    pub const MIN_BYTES: usize = 8 << 20;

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
            Pool::Json => "json",
        }
    }

    /// The most that the pool may hold while all others leave `left` bytes.
    pub(crate) fn capacity(self, left: usize) -> usize {
        let bytes = match self {
            // This memory cannot be waited for, so a lack of it means a refusal.
            Pool::Connections | Pool::Streams | Pool::Watchers | Pool::UnreadRequests => left,
            // Small writes wait in the log behind these, however much memory there is.
            Pool::Proposals | Pool::Replication => (left / 32).min(32 << 20),
            Pool::MediumProposals => (left / 64).min(16 << 20),
            Pool::Hashes | Pool::Snapshots => 0,
            // Most of these wait for the log next, and those behind them need room to wait.
            Pool::Requests => left / 4,
            // Bulk work leaves as much free as it takes, so it starves nothing else.
            _ => left / 2,
        };
        bytes.max(Pool::MIN_BYTES)
    }
}
