//! The results of commands that ask each endpoint.

/// The response of one endpoint.
pub struct Reply<R> {
    /// The address that was asked.
    pub endpoint: String,
    /// Its answer.
    pub response: R,
}

/// What `endpoint health` has found for one endpoint.
pub struct Health {
    /// The address that was asked.
    pub endpoint: String,
    /// The duration of a read; empty if the client could not authenticate.
    pub took: String,
    /// Empty if the endpoint is healthy.
    pub error: String,
}
