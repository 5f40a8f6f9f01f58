//! The errors of etcd that also arise outside a member. etcd-api has the whole table, since it converts the
//! errors of the storage and of Raft.

use tonic::Status;

/// How the reason begins for which a watcher beyond `--max-watchers` or its user's limit is rejected.
pub const TOO_MANY_WATCHERS: &str = "etcdserver: too many watchers";

/// The request timed out.
pub fn timeout() -> Status {
    Status::unavailable("etcdserver: request timed out")
}

/// The client's deadline passed.
pub fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// The revision is compacted.
pub fn compacted() -> Status {
    Status::out_of_range("etcdserver: mvcc: required revision has been compacted")
}

/// The token is unknown or has expired.
pub fn invalid_auth_token() -> Status {
    Status::unauthenticated("etcdserver: invalid auth token")
}

/// A request has no user while authentication is enabled.
pub fn user_empty() -> Status {
    Status::invalid_argument("etcdserver: user name is empty")
}
