//! Why a call failed, in the words of etcd's client library.

use std::error::Error as _;
use std::fmt;

use etcd_transport::Dialer;
use tonic::{Code, Status};

/// The server's error for a revision that it no longer has.
pub const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

/// The errors of a server that etcd's client prints with their gRPC code.
const SHOWN_WITH_CODE: [&str; 6] = [
    "invalid client api version",
    "watch canceled",
    "permission not given",
    "request timed out, waiting for the applied index took too long",
    "request canceled",
    "context deadline exceeded",
];

/// How the errors begin with which a member refuses a request for now.
const REFUSALS: [&str; 2] = ["etcdserver: rate limit exceeded, try again later", NO_MEMORY];
const NO_MEMORY: &str = "etcdserver: memory budget exhausted, try again later";
/// The trailer of a refusal that has certainly had no effect.
const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";

/// The error of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    /// The call ended with this status.
    Status(Code, String),
    /// There was no connection, so the request was not sent.
    Unreachable(String),
    /// The connection broke. The request may have been executed.
    Disconnected(String),
    /// The client's deadline has passed.
    DeadlineExceeded,
    /// The client itself has failed.
    Other(String),
}

impl Error {
    /// The error of a request that must not be executed twice. Release 0.2.0 also says `try again later` after it has
    /// executed a request whose response finds no memory. It sends no trailer, and so its answer is no refusal.
    pub(crate) fn of_write(status: Status) -> Error {
        if status.message() == NO_MEMORY && !status.metadata().contains_key(RETRY_PUSHBACK) {
            let text = "etcdserver: memory budget exhausted, and the write may have been applied";
            return Error::Status(status.code(), text.to_owned());
        }
        status.into()
    }

    /// Whether this is the server's error `etcdserver: TEXT`.
    pub fn is(&self, text: &str) -> bool {
        let Error::Status(_, message) = self else { return false };
        message.strip_prefix("etcdserver: ") == Some(text)
    }

    /// Whether the server lacks the method, as etcd lacks this server's own.
    pub fn is_unknown_method(&self) -> bool {
        matches!(self, Error::Status(Code::Unimplemented, _))
    }

    /// Whether the member cannot read a value that the call needs.
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Status(Code::Unknown, text) if text.contains(" is damaged: "))
    }

    /// Whether the request was refused for its size, or the number of its operations.
    pub fn is_too_large(&self) -> bool {
        self.is("request is too large")
            || self.is("too many operations in txn request")
            || matches!(self, Error::Status(_, text) if text.contains("message larger than max"))
    }

    /// Whether the member has said `try again later`. The request has had no effect.
    pub fn is_refusal(&self) -> bool {
        let Error::Status(Code::Unavailable, text) = self else { return false };
        REFUSALS.iter().any(|start| text.starts_with(start))
    }

    /// Whether the quota of a key prefix has refused a write.
    pub fn is_prefix_quota(&self) -> bool {
        let Error::Status(Code::ResourceExhausted, text) = self else { return false };
        text.starts_with("etcdserver: quota of the key prefix exceeded")
    }

    /// Whether the client or the server has given up at the deadline.
    pub(crate) fn is_deadline(&self) -> bool {
        matches!(self, Error::DeadlineExceeded | Error::Status(Code::DeadlineExceeded, _))
    }

    /// Whether the connection has failed.
    pub fn is_transport(&self) -> bool {
        matches!(self, Error::Unreachable(_) | Error::Disconnected(_))
    }

    /// Whether another member, or the same one later, may succeed.
    pub fn is_unavailable(&self) -> bool {
        self.is_transport() || matches!(self, Error::Status(Code::Unavailable, _))
    }

    /// The server's code, if it has answered.
    pub fn code(&self) -> Option<Code> {
        if let Error::Status(code, _) = self { Some(*code) } else { None }
    }

    /// The message without a gRPC code.
    pub fn reason(&self) -> String {
        match self {
            Error::Status(_, text) | Error::Unreachable(text) | Error::Disconnected(text) => {
                text.clone()
            }
            other => other.with_code(),
        }
    }

    /// The message with its gRPC code, if it has one.
    pub fn with_code(&self) -> String {
        match self {
            Error::Status(Code::Cancelled, text) => {
                format!("rpc error: code = Canceled desc = {text}")
            }
            Error::Status(code, text) => format!("rpc error: code = {code:?} desc = {text}"),
            Error::Unreachable(text) | Error::Disconnected(text) => {
                format!("rpc error: code = Unavailable desc = {text}")
            }
            Error::DeadlineExceeded => "context deadline exceeded".to_owned(),
            Error::Other(text) => text.clone(),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Error::Status(code, message) = self
            && let Some(text) = message.strip_prefix("etcdserver: ")
            && !SHOWN_WITH_CODE.contains(&text)
            && *code != Code::Unknown
        {
            return f.write_str(message);
        }
        f.write_str(&self.with_code())
    }
}

impl std::error::Error for Error {}

impl From<Status> for Error {
    fn from(status: Status) -> Error {
        // Only a status that the client made from a transport error has a source.
        if status.source().is_some() {
            let mut sources = std::iter::successors(status.source(), |&error| error.source());
            let is_dial = sources.any(|error| {
                matches!(error.downcast_ref(), Some(etcd_transport::Error::DialAll(_)))
            });
            let reason = Dialer::reason(&status);
            return if is_dial { Error::Unreachable(reason) } else { Error::Disconnected(reason) };
        }
        let sizes =
            status.message().strip_prefix("Error, decoded message length too large: found ");
        if let Some((size, limit)) =
            sizes.and_then(|sizes| sizes.split_once(" bytes, the limit is: "))
        {
            let limit = limit.trim_end_matches(" bytes");
            let message = format!("grpc: received message larger than max ({size} vs. {limit})");
            return Error::Status(Code::ResourceExhausted, message);
        }
        Error::Status(status.code(), status.message().to_owned())
    }
}
