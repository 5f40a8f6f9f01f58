//! Sends a call, and returns its result in a form that can be compared between servers.

use super::caller::with_token;
use super::operation::Operation;
use super::rpc_error::RpcError;
use super::service_response::{ServiceResponse, anonymise, call_service};
use etcd_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Longer than the server's own request timeout of seven seconds.
pub(crate) const DEADLINE: Duration = Duration::from_secs(15);

/// The prefix of the error message for a call that timed out.
const TIMEOUT_PREFIX: &str = "(no response";

/// The response or the error of a call.
#[derive(Debug, Clone, PartialEq)]
pub enum CallResult {
    /// The response of Range.
    Range(pb::RangeResponse),
    /// The messages of RangeStream, and the error with which it ended.
    RangeStream(Vec<pb::RangeStreamResponse>, Option<RpcError>),
    /// The response of Put.
    Put(pb::PutResponse),
    /// The response of DeleteRange.
    DeleteRange(pb::DeleteRangeResponse),
    /// The response of Txn.
    Txn(pb::TxnResponse),
    /// The response of Compact.
    Compact(pb::CompactionResponse),
    /// The response of HashKV.
    HashKv(pb::HashKvResponse),
    /// The response of another service.
    ServiceResponse(ServiceResponse),
    /// An error.
    Failed(RpcError),
}

impl CallResult {
    /// Calls a server, and removes the server's identity from the response.
    pub(crate) async fn fetch(
        operation: &Operation,
        channel: &Channel,
        token: Option<&str>,
    ) -> CallResult {
        let pending = CallResult::fetch_without_timeout(operation, channel, token);
        tokio::time::timeout(DEADLINE, pending).await.unwrap_or_else(|_| CallResult::timeout())
    }

    /// The result of a call that timed out.
    pub(crate) fn timeout() -> CallResult {
        let message = format!("{TIMEOUT_PREFIX} within {DEADLINE:?})");
        CallResult::Failed(RpcError { code: Code::DeadlineExceeded, message })
    }

    pub(crate) fn is_timeout(&self) -> bool {
        self.error().is_some_and(|error| error.message.starts_with(TIMEOUT_PREFIX))
    }

    /// Like `fetch`, but waits indefinitely.
    ///
    /// # Panics
    ///
    /// When the operation is not a call.
    pub async fn fetch_without_timeout(
        operation: &Operation,
        channel: &Channel,
        token: Option<&str>,
    ) -> CallResult {
        let mut result = call(operation, channel, token).await;
        if let CallResult::RangeStream(messages, _) = &mut result {
            for message in messages.iter_mut().filter_map(|m| m.range_response.as_mut()) {
                message.header.as_mut().map(anonymise);
            }
        }
        result.header_mut().map(anonymise);
        result
    }

    /// The revision in the response header.
    pub(crate) fn revision(&self) -> Option<i64> {
        let header = match self {
            CallResult::Range(response) => &response.header,
            CallResult::Put(response) => &response.header,
            CallResult::DeleteRange(response) => &response.header,
            CallResult::Txn(response) => &response.header,
            CallResult::Compact(response) => &response.header,
            CallResult::HashKv(response) => &response.header,
            CallResult::ServiceResponse(response) => {
                return response.header().map(|header| header.revision);
            }
            CallResult::RangeStream(..) | CallResult::Failed(_) => &None,
        };
        header.as_ref().map(|header| header.revision)
    }

    pub(crate) fn error(&self) -> Option<&RpcError> {
        match self {
            CallResult::Failed(error) | CallResult::RangeStream(_, Some(error)) => Some(error),
            _ => None,
        }
    }

    fn header_mut(&mut self) -> Option<&mut pb::ResponseHeader> {
        match self {
            CallResult::Range(response) => response.header.as_mut(),
            CallResult::Put(response) => response.header.as_mut(),
            CallResult::DeleteRange(response) => response.header.as_mut(),
            CallResult::Txn(response) => response.header.as_mut(),
            CallResult::Compact(response) => response.header.as_mut(),
            CallResult::HashKv(response) => response.header.as_mut(),
            // `call_service` has anonymised this header already.
            CallResult::ServiceResponse(_) => None,
            CallResult::RangeStream(..) | CallResult::Failed(_) => None,
        }
    }
}

async fn call(operation: &Operation, channel: &Channel, token: Option<&str>) -> CallResult {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    match operation.clone() {
        Operation::Range(request) => {
            convert(kv.range(with_token(token, request)).await, CallResult::Range)
        }
        Operation::RangeStream(request) => {
            match kv.range_stream(with_token(token, request)).await {
                Ok(response) => collect(response.into_inner()).await,
                Err(status) => CallResult::RangeStream(Vec::new(), Some(status.into())),
            }
        }
        Operation::Put(request) => {
            convert(kv.put(with_token(token, request)).await, CallResult::Put)
        }
        Operation::DeleteRange(request) => {
            convert(kv.delete_range(with_token(token, request)).await, CallResult::DeleteRange)
        }
        Operation::Txn(request) => {
            convert(kv.txn(with_token(token, request)).await, CallResult::Txn)
        }
        Operation::Compact(request) => {
            convert(kv.compact(with_token(token, request)).await, CallResult::Compact)
        }
        Operation::HashKv(revision) => {
            let mut maintenance = MaintenanceClient::new(channel.clone());
            let request = with_token(token, pb::HashKvRequest { revision });
            convert(maintenance.hash_kv(request).await, CallResult::HashKv)
        }
        Operation::Call(call) => match call_service(&call, channel, token).await {
            Ok(response) => CallResult::ServiceResponse(response),
            Err(error) => CallResult::Failed(error),
        },
        Operation::Watch { .. } | Operation::Close { .. } | Operation::Expire => {
            unreachable!("watch operations and lease expiry are not calls")
        }
    }
}

async fn collect(mut stream: tonic::Streaming<pb::RangeStreamResponse>) -> CallResult {
    let mut messages = Vec::new();
    loop {
        match stream.message().await {
            Ok(Some(message)) => messages.push(message),
            Ok(None) => return CallResult::RangeStream(messages, None),
            Err(status) => return CallResult::RangeStream(messages, Some(status.into())),
        }
    }
}

fn convert<T>(
    result: Result<Response<T>, Status>,
    wrap: impl FnOnce(T) -> CallResult,
) -> CallResult {
    match result {
        Ok(response) => wrap(response.into_inner()),
        Err(status) => CallResult::Failed(status.into()),
    }
}
