//! Errors in the initial cluster, in changes of the member set, and in its records.

use etcd_input::quote;

use crate::MemberId;

/// An error of the membership. The texts are etcd's, as programs match on them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A member with this id was removed. Its id can never be used again.
    #[error("membership: ID removed")]
    IdRemoved,
    /// A member with this id already exists.
    #[error("membership: ID exists")]
    IdExists,
    /// No member has this id.
    #[error("membership: ID not found")]
    IdNotFound,
    /// Another member has one of the peer URLs.
    #[error("membership: peerURL exists")]
    PeerUrlExists,
    /// Only a learner can be promoted.
    #[error("membership: can only promote a learner member")]
    NotLearner,
    /// The cluster has as many learners as `--max-learners` allows.
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    /// The change would remove the last voter.
    #[error("membership: no voter would be left")]
    LastVoter,
    /// A URL or a list of URLs is invalid.
    #[error("{0}")]
    InvalidUrls(String),
    /// An id that is not hexadecimal text of at most 64 bits.
    #[error("invalid id {}", quote(.0))]
    InvalidId(String),
    /// `--initial-cluster` does not name the member that starts.
    #[error("couldn't find local name {} in the initial cluster configuration", quote(.0))]
    LocalNameMissing(String),
    /// Two entries of `--initial-cluster` are the same URL.
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    /// `--initial-cluster` is empty.
    #[error("initial cluster unset and no discovery endpoints found")]
    EmptyCluster,
    /// Two members of the initial cluster hash to one id; holds the second of them.
    #[error("member exists with identical ID {0}")]
    IdenticalId(String),
    /// The id of a member of the initial cluster is zero, which raft uses for "no member".
    #[error("cannot use 0 as member ID")]
    ZeroId,
    /// `--initial-advertise-peer-urls` differs from the entry of this member in `--initial-cluster`.
    #[error("{0}")]
    AdvertisedOtherwise(String),
    /// The configuration and the running cluster have different numbers of members.
    #[error("member count is unequal")]
    CountUnequal,
    /// A member of the running cluster is not in the configuration.
    #[error(
        "PeerURLs: no match found for existing member ({id}, [{urls}]), \
         last resolver error ({reason})"
    )]
    NoMatch {
        /// The running cluster's member.
        id: MemberId,
        /// The member's peer URLs, separated by spaces.
        urls: String,
        /// Why the last entry that was compared does not match.
        reason: String,
    },
    /// A stored member record cannot be decoded.
    #[error("malformed member record: {0}")]
    MalformedRecord(String),
}
