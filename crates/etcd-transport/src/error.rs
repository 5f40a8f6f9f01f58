//! The errors of this crate, one variant for each reaction of the caller.

use std::io;
use std::path::PathBuf;

/// Why a listener or a connection to a member failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A URL has a form this crate does not serve or dial: the configuration must change.
    #[error("{0}")]
    Url(String),

    /// The TLS settings contradict each other: the configuration must change.
    #[error("{0}")]
    TlsSettings(String),

    /// A TLS file is missing or has invalid contents: the file must change.
    #[error("{what} {}: {problem}; {remedy}", file.display())]
    TlsFile {
        /// What the file is for, such as `certificate file`.
        what: &'static str,
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        problem: String,
        /// What to do about it.
        remedy: &'static str,
    },

    /// The private key does not match the certificate: one of the two files must change.
    #[error(
        "private key file {} does not match certificate file {}: they hold different public keys; \
         give the certificate and the key that were made together",
        key.display(),
        certificate.display()
    )]
    TlsKeyMismatch {
        /// The certificate's file.
        certificate: PathBuf,
        /// The key's file.
        key: PathBuf,
    },

    /// An address could not be bound: it is in use, not permitted, or not local.
    #[error("listen {network} {address}: bind: {}", reason(source))]
    Bind {
        /// `tcp` or `unix`.
        network: &'static str,
        /// The address or socket file.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },

    /// A URL of a member could not be reached. The caller may retry later.
    #[error("cannot reach {url}: {reason}")]
    Dial {
        /// The URL that was dialled.
        url: String,
        /// Why it failed, such as `connection refused`.
        reason: String,
    },

    /// Several URLs of one member were tried and none could be reached.
    #[error("{}", joined(.0))]
    DialAll(Vec<Error>),

    /// A connection was established, but the HTTP request on it failed. The caller may retry later.
    #[error("{url}: {reason}")]
    Exchange {
        /// The URL with its path.
        url: String,
        /// Why it failed.
        reason: String,
    },
}

impl Error {
    /// Whether no process listens at any of the URLs that were dialled.
    pub(crate) fn is_refused(&self) -> bool {
        match self {
            Error::Dial { reason, .. } => reason == REFUSED,
            Error::DialAll(errors) => errors.iter().all(Error::is_refused),
            _ => false,
        }
    }
}

/// The reason in a dial error if no process listens at the URL.
pub(crate) const REFUSED: &str = "connection refused";

/// The system's message for an I/O error, without the number: `address already in use`.
///
/// Operators and their scripts know these texts from etcd, which starts them in lower case.
pub(crate) fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    let text = match text.find(" (os error ") {
        Some(end) => &text[..end],
        None => return text,
    };
    let mut characters = text.chars();
    match characters.next() {
        Some(first) => first.to_lowercase().chain(characters).collect(),
        None => String::new(),
    }
}

/// An error and its sources in one line, without repeating a source its parent already quotes.
pub(crate) fn with_sources(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let next = error.to_string();
        if !text.contains(&next) {
            text.push_str(": ");
            text.push_str(&next);
        }
        source = error.source();
    }
    text
}

/// The reason of a rejection if the client disconnected during the handshake.
pub(crate) const EOF: &str = "EOF";

fn joined(errors: &[Error]) -> String {
    errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_error_reads_as_etcd_writes_it() {
        let error = Error::Bind {
            network: "tcp",
            address: "127.0.0.1:2379".to_owned(),
            source: io::Error::from_raw_os_error(rustix::io::Errno::ADDRINUSE.raw_os_error()),
        };
        assert_eq!(error.to_string(), "listen tcp 127.0.0.1:2379: bind: address already in use");
    }

    #[test]
    fn a_custom_io_error_keeps_its_message() {
        assert_eq!(reason(&io::Error::other("TLS says No")), "TLS says No");
    }
}
