//! The table of errors and their gRPC statuses.

use std::time::Duration;

use tonic::{Code, Status};

/// The trailer with which a gRPC server tells how long to wait before a retry. etcd's clients ignore it.
const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";
/// How long a client should wait after a refusal for lack of memory.
const MEMORY_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);

/// Why the rates refuse a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RateRefusal {
    /// It names the user or the prefix, and its limit.
    pub cause: String,
    /// `None` if the caller may not know how much the prefix is used.
    pub retry_after: Option<Duration>,
}

macro_rules! table {
    ($($(#[$doc:meta])* $name:ident = $code:ident, $text:literal;)*) => {
        /// The errors of all services. Codes and texts are etcd's, since clients match on them.
        #[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
        pub enum Error {
            $($(#[$doc])* #[error($text)] $name,)*
            /// A limit of memory was reached.
            #[error(transparent)]
            Budget(#[from] etcd_budget::Error),
            /// A user or a prefix is over its rate. The request had no effect, so clients repeat even a write.
            #[error("etcdserver: rate limit exceeded, try again later: {}", .0.cause)]
            RateLimited(Box<RateRefusal>),
            /// A write would take a prefix over its quota, or its history fills the store. The text names it.
            #[error("{}", etcd_apply::Refusal::PrefixQuota(.0.clone()))]
            PrefixQuota(Box<str>),
            /// A tenant may own no more leases, or its leases fill the store. The text names it.
            #[error("{}", etcd_apply::Refusal::TooManyLeases(.0.clone()))]
            TooManyLeases(Box<str>),
            /// The limits have changed since the caller has read them.
            #[error("{}", etcd_apply::Refusal::LimitsChanged)]
            LimitsChanged,
            /// The caller's keyspace is being restored.
            #[error("etcdserver: the keyspace is closed for a restore")]
            KeyspaceClosed,
            /// The caller has got or lost a keyspace since its request was translated.
            #[error("etcdserver: the keyspace of this user has changed")]
            KeyspaceChanged,
            /// A change would break a rule of keyspaces. The text says which.
            #[error("etcdserver: {0}")]
            KeyspaceRule(&'static str),
            /// A change has neither a password nor a hash.
            #[error("etcdserver: the new password is empty")]
            EmptyPassword,
            /// A user that was added without a password is to get one. The text says what works.
            #[error("etcdserver: a user that was added without a password cannot get one: {0}")]
            UserWithoutPassword(&'static str),
            /// Any other error that etcd has no constant for.
            #[error("{0}")]
            Other(String),
        }

        impl Error {
            /// The errors that etcd has too, in the order of its list.
            pub const ROWS: &[Error] = &[$(Error::$name),*];

            /// The code of the gRPC status.
            pub fn code(&self) -> Code {
                match self {
                    $(Error::$name => Code::$code,)*
                    Error::Budget(etcd_budget::Error::TooLarge) | Error::PrefixQuota(_) => {
                        Code::ResourceExhausted
                    }
                    Error::TooManyLeases(_) => Code::ResourceExhausted,
                    Error::LimitsChanged => Code::Aborted,
                    // The only code on which etcd's clients retry a read.
                    Error::Budget(_) | Error::RateLimited(_) => Code::Unavailable,
                    // Clients resume their watches after it, but give them up after PermissionDenied.
                    Error::KeyspaceClosed | Error::KeyspaceChanged => Code::Unavailable,
                    Error::EmptyPassword => Code::InvalidArgument,
                    Error::UserWithoutPassword(_) | Error::KeyspaceRule(_) => Code::FailedPrecondition,
                    Error::Other(_) => Code::Unknown,
                }
            }
        }
    };
}

table! {
    /// A key is empty, in a request, an operation of a txn or a compare.
    EmptyKey = InvalidArgument, "etcdserver: key is not provided";
    /// A put keeps the value or lease of a key that does not exist, or a txn operation is empty.
    KeyNotFound = InvalidArgument, "etcdserver: key not found";
    /// A put has `ignore_value` and a value.
    ValueProvided = InvalidArgument, "etcdserver: value is provided";
    /// A put has `ignore_lease` and a lease.
    LeaseProvided = InvalidArgument, "etcdserver: lease is provided";
    /// A txn has more compares or operations than `--max-txn-ops`.
    TooManyOps = InvalidArgument, "etcdserver: too many operations in txn request";
    /// A txn puts a key twice, or puts and deletes it.
    DuplicateKey = InvalidArgument, "etcdserver: duplicate key given in txn request";
    /// The metadata `client-api-version` is not UTF-8.
    InvalidClientApiVersion = InvalidArgument, "etcdserver: invalid client api version";
    /// The sort order or target is unknown.
    InvalidSortOption = InvalidArgument, "etcdserver: invalid sort option";
    /// The revision is compacted.
    Compacted = OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    /// The revision is greater than the current one.
    FutureRevision = OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    /// The quota is exceeded, or a NOSPACE alarm is active.
    NoSpace = ResourceExhausted, "etcdserver: mvcc: database space exceeded";
    /// No lease has this id.
    LeaseNotFound = NotFound, "etcdserver: requested lease not found";
    /// A lease has this id already.
    LeaseExists = FailedPrecondition, "etcdserver: lease already exists";
    /// A lease would live longer than 9 000 000 000 s.
    LeaseTtlTooLarge = OutOfRange, "etcdserver: too large lease TTL";
    /// The client ended the watch stream.
    WatchCanceled = Cancelled, "etcdserver: watch canceled";
    /// A member has this id already.
    MemberExists = FailedPrecondition, "etcdserver: member ID already exist";
    /// Another member has this peer URL.
    PeerUrlExists = FailedPrecondition, "etcdserver: Peer URLs already exists";
    /// The change could cost the quorum. `Unknown` on the wire, since etcd's server sends
    /// an error object without a code.
    NotEnoughStartedMembers = Unknown,
        "etcdserver: re-configuration failed due to not enough started members";
    /// A peer URL is invalid.
    MemberBadUrls = InvalidArgument, "etcdserver: given member URLs are invalid";
    /// No member has this id, or it was removed.
    MemberNotFound = NotFound, "etcdserver: member not found";
    /// The member to promote is not a learner.
    MemberNotLearner = FailedPrecondition, "etcdserver: can only promote a learner member";
    /// The learner has not caught up.
    LearnerNotReady = FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader";
    /// There are as many learners as `--max-learners` allows.
    TooManyLearners = FailedPrecondition, "etcdserver: too many learner members in cluster";
    /// A peer belongs to another cluster.
    ClusterIdMismatch = FailedPrecondition, "etcdserver: cluster ID mismatch";
    /// The command is larger than `--max-request-bytes`.
    RequestTooLarge = InvalidArgument, "etcdserver: request is too large";
    /// Too many committed entries are not applied. `Unknown` on the wire, since etcd's server
    /// sends an error object without a code.
    TooManyRequests = Unknown, "etcdserver: too many requests";
    /// Authentication needs the user `root`.
    RootUserMissing = FailedPrecondition, "etcdserver: root user does not exist";
    /// Authentication needs the user `root` to have the role `root`.
    RootRoleMissing = FailedPrecondition, "etcdserver: root user does not have root role";
    /// A user has this name already.
    UserExists = FailedPrecondition, "etcdserver: user name already exists";
    /// A user name is empty, or a request has no user while authentication is enabled.
    UserEmpty = InvalidArgument, "etcdserver: user name is empty";
    /// No user has this name.
    UserNotFound = FailedPrecondition, "etcdserver: user name not found";
    /// A role has this name already.
    RoleExists = FailedPrecondition, "etcdserver: role name already exists";
    /// No role has this name.
    RoleNotFound = FailedPrecondition, "etcdserver: role name not found";
    /// A role name is empty.
    RoleEmpty = InvalidArgument, "etcdserver: role name is empty";
    /// Unknown user or wrong password.
    AuthFailed = InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    /// A grant without a permission.
    PermissionNotGiven = InvalidArgument, "etcdserver: permission not given";
    /// The user may not do this.
    PermissionDenied = PermissionDenied, "etcdserver: permission denied";
    /// The user does not have the role.
    RoleNotGranted = FailedPrecondition, "etcdserver: role is not granted to the user";
    /// The role does not have the permission.
    PermissionNotGranted = FailedPrecondition, "etcdserver: permission is not granted to the role";
    /// Authentication is off.
    AuthNotEnabled = FailedPrecondition, "etcdserver: authentication is not enabled";
    /// The token is unknown or has expired.
    InvalidAuthToken = Unauthenticated, "etcdserver: invalid auth token";
    /// The change would lock out all users.
    InvalidAuthMgmt = InvalidArgument, "etcdserver: invalid auth management";
    /// The token is older than the last change of users and roles.
    AuthOldRevision = InvalidArgument, "etcdserver: revision of auth store is old";
    /// There is no leader, and the client requires one.
    NoLeader = Unavailable, "etcdserver: no leader";
    /// This member does not lead.
    NotLeader = FailedPrecondition, "etcdserver: not leader";
    /// The leader changed during a read.
    LeaderChanged = Unavailable, "etcdserver: leader changed";
    /// The cluster version is too low for this.
    NotCapable = FailedPrecondition, "etcdserver: not capable";
    /// The member is stopping.
    Stopped = Unavailable, "etcdserver: server stopped";
    /// The request timed out.
    Timeout = Unavailable, "etcdserver: request timed out";
    /// The request timed out around an election.
    TimeoutDueToLeaderFail = Unavailable,
        "etcdserver: request timed out, possibly due to previous leader failure";
    /// The request timed out while peers were not connected.
    TimeoutDueToConnectionLost = Unavailable,
        "etcdserver: request timed out, possibly due to connection lost";
    /// The member did not apply the committed entries in time.
    TimeoutWaitAppliedIndex = Unavailable,
        "etcdserver: request timed out, waiting for the applied index took too long";
    /// Too few members are connected for the change.
    Unhealthy = Unavailable, "etcdserver: unhealthy cluster";
    /// A CORRUPT alarm is active.
    Corrupt = DataLoss, "etcdserver: corrupt cluster";
    /// A learner does not serve this.
    NotSupportedForLearner = FailedPrecondition, "etcdserver: rpc not supported for learner";
    /// The target cannot become the leader.
    BadLeaderTransferee = FailedPrecondition, "etcdserver: bad leader transferee";
    /// The downgrade target is not a version.
    WrongDowngradeVersionFormat = InvalidArgument,
        "etcdserver: wrong downgrade target version format";
    /// The downgrade target is not one minor version below.
    InvalidDowngradeTargetVersion = InvalidArgument, "etcdserver: invalid downgrade target version";
    /// The cluster version is not decided yet.
    ClusterVersionUnavailable = FailedPrecondition,
        "etcdserver: cluster version not found during downgrade";
    /// A downgrade is in progress.
    DowngradeInProcess = FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";
    /// No downgrade is in progress.
    NoInflightDowngrade = FailedPrecondition, "etcdserver: no inflight downgrade job";
    /// The client cancelled the request.
    Canceled = Cancelled, "etcdserver: request canceled";
    /// The client cancelled the call. The text is that of Go's `context`.
    ContextCanceled = Cancelled, "context canceled";
    /// The client's deadline passed, or no leader accepted the proposal in time. The text is that
    /// of Go's `context`.
    DeadlineExceeded = DeadlineExceeded, "context deadline exceeded";
    /// The target did not become the leader in time.
    LeaderTransferTimeout = Unknown, "etcdserver: request timed out, leader transfer took too long";
    /// A downgrade request without a known action.
    UnknownMethod = Unknown, "etcdserver: unknown method";
    /// The leader drops proposals during a leader transfer.
    ProposalDropped = Unknown, "raft proposal dropped";
    /// A RangeStream has another order than by key.
    CustomSortOrder = Unimplemented, "RangeStream does not support custom sort orders";
    /// A RangeStream filters by revision.
    RevisionFilter = Unimplemented, "RangeStream does not support revision filters";
}

impl Error {
    /// An error that etcd has no constant for.
    pub(crate) fn other(error: impl std::fmt::Display) -> Error {
        Error::Other(error.to_string())
    }

    /// The reply does not match the kind of its command, which would be a bug.
    pub(crate) fn unexpected_reply() -> Error {
        Error::other("etcdserver: the reply is of another kind than the request")
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        let mut status = Status::new(error.code(), error.to_string());
        let wait = match error {
            Error::RateLimited(refusal) => refusal.retry_after,
            // The trailer also tells that the request has had no effect, which release 0.2.0 does not promise.
            Error::Budget(etcd_budget::Error::Exhausted) => Some(MEMORY_PAUSE),
            _ => None,
        };
        if let Some(wait) = wait {
            // gRPC's libraries read it as a signed number of 32 bits.
            let millis = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
            status.metadata_mut().insert(RETRY_PUSHBACK, millis.into());
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_memory_that_has_had_no_effect_tells_when_to_retry() {
        let tells =
            |error| Status::from(Error::Budget(error)).metadata().contains_key(RETRY_PUSHBACK);
        assert!(
            tells(etcd_budget::Error::Exhausted) && !tells(etcd_budget::Error::ResponseDropped)
        );
    }

    /// Code and text of every error, as etcd 3.7.5 sends them.
    const WIRE: &str = "
        InvalidArgument etcdserver: key is not provided
        InvalidArgument etcdserver: key not found
        InvalidArgument etcdserver: value is provided
        InvalidArgument etcdserver: lease is provided
        InvalidArgument etcdserver: too many operations in txn request
        InvalidArgument etcdserver: duplicate key given in txn request
        InvalidArgument etcdserver: invalid client api version
        InvalidArgument etcdserver: invalid sort option
        OutOfRange etcdserver: mvcc: required revision has been compacted
        OutOfRange etcdserver: mvcc: required revision is a future revision
        ResourceExhausted etcdserver: mvcc: database space exceeded
        NotFound etcdserver: requested lease not found
        FailedPrecondition etcdserver: lease already exists
        OutOfRange etcdserver: too large lease TTL
        Canceled etcdserver: watch canceled
        FailedPrecondition etcdserver: member ID already exist
        FailedPrecondition etcdserver: Peer URLs already exists
        Unknown etcdserver: re-configuration failed due to not enough started members
        InvalidArgument etcdserver: given member URLs are invalid
        NotFound etcdserver: member not found
        FailedPrecondition etcdserver: can only promote a learner member
        FailedPrecondition etcdserver: can only promote a learner member which is in sync with leader
        FailedPrecondition etcdserver: too many learner members in cluster
        FailedPrecondition etcdserver: cluster ID mismatch
        InvalidArgument etcdserver: request is too large
        Unknown etcdserver: too many requests
        FailedPrecondition etcdserver: root user does not exist
        FailedPrecondition etcdserver: root user does not have root role
        FailedPrecondition etcdserver: user name already exists
        InvalidArgument etcdserver: user name is empty
        FailedPrecondition etcdserver: user name not found
        FailedPrecondition etcdserver: role name already exists
        FailedPrecondition etcdserver: role name not found
        InvalidArgument etcdserver: role name is empty
        InvalidArgument etcdserver: authentication failed, invalid user ID or password
        InvalidArgument etcdserver: permission not given
        PermissionDenied etcdserver: permission denied
        FailedPrecondition etcdserver: role is not granted to the user
        FailedPrecondition etcdserver: permission is not granted to the role
        FailedPrecondition etcdserver: authentication is not enabled
        Unauthenticated etcdserver: invalid auth token
        InvalidArgument etcdserver: invalid auth management
        InvalidArgument etcdserver: revision of auth store is old
        Unavailable etcdserver: no leader
        FailedPrecondition etcdserver: not leader
        Unavailable etcdserver: leader changed
        FailedPrecondition etcdserver: not capable
        Unavailable etcdserver: server stopped
        Unavailable etcdserver: request timed out
        Unavailable etcdserver: request timed out, possibly due to previous leader failure
        Unavailable etcdserver: request timed out, possibly due to connection lost
        Unavailable etcdserver: request timed out, waiting for the applied index took too long
        Unavailable etcdserver: unhealthy cluster
        DataLoss etcdserver: corrupt cluster
        FailedPrecondition etcdserver: rpc not supported for learner
        FailedPrecondition etcdserver: bad leader transferee
        InvalidArgument etcdserver: wrong downgrade target version format
        InvalidArgument etcdserver: invalid downgrade target version
        FailedPrecondition etcdserver: cluster version not found during downgrade
        FailedPrecondition etcdserver: cluster has a downgrade job in progress
        FailedPrecondition etcdserver: no inflight downgrade job
        Canceled etcdserver: request canceled
        Canceled context canceled
        DeadlineExceeded context deadline exceeded
        Unknown etcdserver: request timed out, leader transfer took too long
        Unknown etcdserver: unknown method
        Unknown raft proposal dropped
        Unimplemented RangeStream does not support custom sort orders
        Unimplemented RangeStream does not support revision filters
    ";

    /// Codes by the names that gRPC's specification and etcd's error list use.
    fn name(code: Code) -> String {
        match code {
            Code::Cancelled => "Canceled".to_owned(),
            code => format!("{code:?}"),
        }
    }

    #[test]
    fn each_status_is_etcds() {
        let sent: Vec<String> = Error::ROWS
            .iter()
            .map(|error| {
                let status = Status::from(error.clone());
                format!("{} {}", name(status.code()), status.message())
            })
            .collect();
        let expected: Vec<&str> = WIRE.trim().lines().map(str::trim).collect();
        assert_eq!(sent, expected);
    }

    #[test]
    fn a_proxy_sends_the_same_statuses() {
        use etcd_grpc::statuses;
        for (status, error) in [
            (statuses::timeout(), Error::Timeout),
            (statuses::deadline_exceeded(), Error::DeadlineExceeded),
            (statuses::compacted(), Error::Compacted),
            (statuses::invalid_auth_token(), Error::InvalidAuthToken),
            (statuses::user_empty(), Error::UserEmpty),
        ] {
            assert_eq!((status.code(), status.message()), (error.code(), &*error.to_string()));
        }
    }

    #[test]
    fn another_error_has_the_code_unknown() {
        let status = Status::from(Error::other("something new"));
        assert_eq!((status.code(), status.message()), (Code::Unknown, "something new"));
    }
}
