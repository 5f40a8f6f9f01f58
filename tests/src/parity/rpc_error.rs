//! A gRPC error in a form that can be compared.

use tonic::{Code, Status};

/// A status other than OK.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcError {
    /// gRPC's code.
    pub code: Code,
    /// The message.
    pub message: String,
}

impl From<Status> for RpcError {
    fn from(status: Status) -> RpcError {
        RpcError { code: status.code(), message: status.message().to_owned() }
    }
}
