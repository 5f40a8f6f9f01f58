//! Why a login, a request, or a change of users and roles is refused.

/// The reason of a refusal. A refused command changes nothing, and every member refuses it for the same
/// reason. The texts are those of etcd's internal errors; clients get other ones for most of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Authentication cannot be enabled without the user `root`.
    #[error("auth: root user does not exist")]
    RootUserMissing,
    /// Authentication cannot be enabled unless the user `root` has the role `root`.
    #[error("auth: root user does not have root role")]
    RootRoleMissing,
    /// A user has this name already.
    #[error("auth: user already exists")]
    UserExists,
    /// The user name is empty, or the caller is not authenticated.
    #[error("auth: user name is empty")]
    UserEmpty,
    /// No user has this name.
    #[error("auth: user not found")]
    UserNotFound,
    /// A role has this name already.
    #[error("auth: role already exists")]
    RoleExists,
    /// No role has this name.
    #[error("auth: role not found")]
    RoleNotFound,
    /// The role name is empty.
    #[error("auth: role name is empty")]
    RoleEmpty,
    /// The user does not exist, or the password is wrong.
    #[error("auth: authentication failed, invalid user ID or password")]
    AuthFailed,
    /// The user was created without a password, or the hash in a command is invalid, for which etcd has the
    /// same error.
    #[error("auth: authentication failed, password was given for no password user")]
    NoPasswordUser,
    /// The request has no permission to grant.
    #[error("auth: permission not given")]
    PermissionNotGiven,
    /// The user lacks the permission.
    #[error("auth: permission denied")]
    PermissionDenied,
    /// The user does not have the role.
    #[error("auth: role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission.
    #[error("auth: permission is not granted to the role")]
    PermissionNotGranted,
    /// Authentication is disabled.
    #[error("auth: authentication is not enabled")]
    NotEnabled,
    /// The token is unknown, expired or malformed.
    #[error("auth: invalid auth token")]
    InvalidToken,
    /// The range of a permission is invalid, or the change would leave no administrator.
    #[error("auth: invalid auth management")]
    InvalidManagement,
    /// Users or roles have changed since the caller authenticated.
    #[error("auth: revision in header is old")]
    OldRevision,
    /// This member has no private key, so it can verify tokens but not sign them.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// The password is longer than bcrypt supports.
    #[error("bcrypt: password length exceeds 72 bytes")]
    PasswordTooLong,
    /// The user's keyspace is closed, or has no row.
    #[error("auth: the keyspace is closed for a restore")]
    KeyspaceClosed,
    /// The request was translated for another keyspace than the user has now. One of the two may be none.
    #[error("auth: the keyspace of this user has changed")]
    KeyspaceChanged,
    /// The change would break a rule of keyspaces. The text says which.
    #[error("auth: {0}")]
    KeyspaceRule(&'static str),
}
