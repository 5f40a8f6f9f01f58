//! Fatal errors of a member.

/// A fatal error. The process logs it and exits with status 1.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is valid, but does not match the machine or the cluster.
    #[error("{0}")]
    Configuration(String),
    /// The data directory cannot be used.
    #[error("{0}")]
    Data(String),
    /// The discovery service has no valid size for the cluster, or the cluster is full.
    #[error("{0}")]
    Discovery(String),
    /// This member was removed from its cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// An error of a listener, a certificate or a connection to a peer.
    #[error(transparent)]
    Transport(#[from] etcd_transport::Error),
    /// An error in the initial cluster.
    #[error(transparent)]
    Membership(#[from] etcd_membership::Error),
    /// An error of the state or the raft log on disk.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
    /// An error of the state machine.
    #[error(transparent)]
    Apply(#[from] etcd_apply::Error),
    /// An error in the keys for tokens.
    #[error(transparent)]
    Auth(#[from] etcd_auth::Error),
    /// An error of raft.
    #[error(transparent)]
    Raft(#[from] etcd_raft::Error),
    /// An error of an import from etcd.
    #[error(transparent)]
    Migration(#[from] etcd_migration::Error),
}

impl Error {
    /// Whether the data of this member are damaged.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Error::Storage(error) => matches!(error, etcd_storage::Error::Damaged { .. }),
            Error::Raft(error) => is_damage_of_raft(error),
            Error::Apply(error) => match error {
                etcd_apply::Error::Damaged { .. } => true,
                etcd_apply::Error::Storage(error) => {
                    matches!(error, etcd_storage::Error::Damaged { .. })
                }
                etcd_apply::Error::Mvcc(error) => {
                    matches!(error, etcd_mvcc::Error::Damaged { .. } | etcd_mvcc::Error::Missing(_))
                }
                etcd_apply::Error::Auth(error) => matches!(error, etcd_auth::Error::Damaged { .. }),
                etcd_apply::Error::Raft(error) => is_damage_of_raft(error),
                _ => false,
            },
            _ => false,
        }
    }
}

fn is_damage_of_raft(error: &etcd_raft::Error) -> bool {
    use etcd_raft::Error as E;
    matches!(error, E::Damaged(_) | E::Storage(etcd_storage::Error::Damaged { .. }))
}
