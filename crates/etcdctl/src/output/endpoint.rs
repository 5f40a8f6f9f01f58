//! The results of commands that ask each endpoint.

/// The response of one endpoint.
pub(crate) struct Reply<R> {
    pub(crate) endpoint: String,
    pub(crate) response: R,
}

pub(crate) struct Health {
    pub(crate) endpoint: String,
    /// The duration of a read; empty if the client could not authenticate.
    pub(crate) took: String,
    /// Empty if the endpoint is healthy.
    pub(crate) error: String,
}
