//! Why a URL is refused.

/// Why a URL is refused. The texts are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not a URL.
    #[error("parse {url:?}: {reason}")]
    Syntax {
        /// The text.
        url: String,
        /// What is wrong with it.
        reason: SyntaxError,
    },
    /// The scheme is missing or unknown.
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// A URL with the scheme `http` or `https` has no host or no port.
    #[error("URL address does not have the form \"host:port\": {0}")]
    HostAndPort(String),
    /// A URL with the scheme `http` or `https` has a path.
    #[error("URL must not contain a path: {0}")]
    Path(String),
}

/// Why a text is not a URL, as Go's package `net/url` reports it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    /// The text contains a control character.
    #[error("net/url: invalid control character in URL")]
    ControlCharacter,
    /// The text begins with a colon.
    #[error("missing protocol scheme")]
    MissingScheme,
    /// The text before the first colon is not a valid scheme, as in `127.0.0.1:2380`.
    #[error("first path segment in URL cannot contain colon")]
    ColonInPath,
    /// The host contains an invalid character.
    #[error("invalid character {0:?} in host name")]
    HostCharacter(String),
    /// An IPv6 address has no closing bracket.
    #[error("missing ']' in host")]
    MissingBracket,
    /// The port is not a number. The string includes the colon.
    #[error("invalid port {0:?} after host")]
    Port(String),
}
