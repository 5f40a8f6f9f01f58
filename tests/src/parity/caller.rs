//! The credentials that a request is sent with.

/// The number of slots for auth tokens.
pub const TOKEN_SLOTS: usize = 6;

/// The credentials of a request. They only matter while authentication is enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// No token.
    Anonymous,
    /// The token in this slot, or no token if the slot is empty.
    Token(usize),
    /// A token that no server issued.
    Forged(&'static str),
    /// A second root user that no operation changes. The harness uses it for its own requests.
    Admin,
}

/// The user name of [`Caller::Admin`].
pub(crate) const ADMIN: &str = "keeper";
pub(crate) const ADMIN_PASSWORD: &str = "kept";

/// Creates a request with the token, if any, in its metadata.
pub(crate) fn with_token<T>(token: Option<&str>, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if let Some(token) = token {
        let token = token.parse().expect("tokens are printable ASCII");
        request.metadata_mut().insert("token", token);
    }
    request
}
