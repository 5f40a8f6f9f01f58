//! Why a command or a read is refused. The client gets the reason; nothing is broken.

/// The reason of a refusal. A refused command changes nothing, and every member refuses it for the
/// same reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The revision was compacted away.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision is greater than the current one.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A put keeps the value or the lease of a key that does not exist, or an operation of a
    /// transaction is empty.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// A put or a revocation names a lease that does not exist.
    #[error("lease not found")]
    LeaseNotFound,
    /// A lease has this id already.
    #[error("lease already exists")]
    LeaseExists,
    /// The time to live of a lease is too large.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// The leader that proposed the command was replaced before the command was in the log.
    #[error("etcdserver: leader changed")]
    LeaderChanged,
    /// A NOSPACE alarm is active.
    #[error("etcdserver: no space")]
    NoSpace,
    /// A CORRUPT alarm is active.
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    /// An unknown member published its attributes.
    #[error("membership: ID not found")]
    MemberNotFound,
    /// Authentication is off or failed, or the caller lacks a permission.
    #[error(transparent)]
    Auth(#[from] etcd_auth::Refusal),
    /// This version cannot execute this kind of command. Holds the name of the command's field.
    #[error("etcdserver: unsupported command {0}")]
    Unsupported(&'static str),
    /// The command cannot be decoded, or is empty.
    #[error("etcdserver: malformed command")]
    Malformed,
    /// A write would take a prefix over its quota. The text names both.
    #[error("etcdserver: quota of the key prefix exceeded: {0}")]
    PrefixQuota(Box<str>),
    /// The limits of all users and prefixes would not fit into their record.
    #[error("etcdserver: the limits of all users and prefixes would exceed 1 MiB")]
    TooManyLimits,
    /// The limits have another generation than the one that the caller has read.
    #[error("etcdserver: the limits of tenants have changed since they were read")]
    LimitsChanged,
    /// A tenant may own no more leases. The text names it and its limit.
    #[error("etcdserver: too many leases: {0}")]
    TooManyLeases(Box<str>),
    /// The command was executed, but this member cannot read key-values that its response needs.
    #[error(
        "etcdserver: the write was applied, but a value in its response is damaged; the log names the key"
    )]
    LostResult,
}
