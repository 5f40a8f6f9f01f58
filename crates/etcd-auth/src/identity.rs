//! The identity of a caller.

use etcd_proto::etcdserverpb::RequestHeader;

/// An authenticated caller. It is part of the header of each command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The user. Empty for a caller that is not authenticated, and for a certificate without a common name.
    pub user: String,
    /// The store's revision when the caller authenticated; 0 if it did not.
    pub revision: u64,
    /// The keyspace for which the request was translated; empty if it was not. Keys are granted only while this is the
    /// user's keyspace. It is never part of a token.
    pub keyspace: String,
}

impl Identity {
    /// A caller that is not authenticated.
    pub fn anonymous() -> Identity {
        Identity::default()
    }

    /// Whether the caller is not authenticated.
    pub fn is_anonymous(&self) -> bool {
        self.revision == 0 && self.user.is_empty()
    }
}

impl From<Identity> for RequestHeader {
    fn from(identity: Identity) -> RequestHeader {
        let Identity { user: username, revision: auth_revision, keyspace } = identity;
        RequestHeader { id: 0, username, auth_revision, keyspace }
    }
}
