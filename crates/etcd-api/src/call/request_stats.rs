//! Logs unary calls that take long, with etcd's message "request stats" and its fields.

use std::fmt;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_proto::etcdserverpb::request_op::Request as Op;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use etcd_transport::Remote;
use futures_util::future::BoxFuture;
use prost::Message as _;
use tokio::time::Instant;
use tracing::Level;

use crate::call::caller::Caller;

/// The value of a field that is not counted, as in etcd.
const NOT_COUNTED: i64 = -1;
/// The remote address of a call that did not come over a connection.
const NO_REMOTE: &str = "No remote client info.";

/// The duration of a call of KV. It is logged when this is dropped, unless
/// [`responded`](RequestStats::responded) has done so.
pub(crate) struct RequestStats<'c> {
    slow_request: Duration,
    started: Instant,
    path: &'static str,
    caller: &'c Caller,
    /// `None` once there is a response.
    request: Option<RequestSummary<'c>>,
}

/// The parts of a request that are logged: never the values of keys.
pub(crate) enum RequestSummary<'c> {
    Range(&'c RangeRequest),
    Put(&'c PutRequest),
    DeleteRange {
        key: Bytes,
        range_end: Bytes,
        bytes: usize,
    },
    Txn {
        compares: usize,
        success: usize,
        failure: usize,
        first_key: Option<Bytes>,
        /// The length of the operations of the failure and of the success branch.
        bytes: [usize; 2],
        succeeded: bool,
    },
}

/// The size of a response.
pub(crate) struct ResponseSize {
    /// Key-values, as etcd counts them.
    pub(crate) count: i64,
    pub(crate) bytes: usize,
}

impl<'c> RequestStats<'c> {
    pub(crate) fn new(
        slow_request: Duration,
        started: Instant,
        path: &'static str,
        caller: &'c Caller,
        request: RequestSummary<'c>,
    ) -> RequestStats<'c> {
        RequestStats { slow_request, started, path, caller, request: Some(request) }
    }

    /// Notes that a txn has taken its failure branch.
    pub(crate) fn txn_failed(&mut self) {
        if let Some(RequestSummary::Txn { succeeded, .. }) = &mut self.request {
            *succeeded = false;
        }
    }

    /// Logs a call whose response was ready at `ended`.
    pub(crate) fn responded(mut self, ended: Instant, size: ResponseSize) {
        let request = self.request.take();
        let spent = ended.saturating_duration_since(self.started);
        if is_logged(spent, self.slow_request) {
            self.log(spent, request.map(|request| (request, size)));
        }
    }

    fn log(&self, spent: Duration, content: Option<(RequestSummary<'_>, ResponseSize)>) {
        let remote = self.caller.connection().map(|connection| connection.remote);
        let slow_request = self.slow_request;
        log(&LogEntry { spent, slow_request, path: self.path, remote, content });
    }
}

impl Drop for RequestStats<'_> {
    fn drop(&mut self) {
        // The log entry of a failed call has no content, as in etcd.
        if self.request.is_some() {
            let spent = self.started.elapsed();
            if is_logged(spent, self.slow_request) {
                self.log(spent, None);
            }
        }
    }
}

/// Logs a call of any other service when its response is ready, without its content.
pub(crate) fn log_slow<T: 'static>(
    slow_request: Duration,
    method: Arc<MethodMetrics>,
    remote: Option<Remote>,
    response: BoxFuture<'static, T>,
) -> BoxFuture<'static, T> {
    let started = Instant::now();
    Box::pin(async move {
        let response = response.await;
        let spent = started.elapsed();
        if is_logged(spent, slow_request) {
            log(&LogEntry { spent, slow_request, path: &method.path, remote, content: None });
        }
        response
    })
}

/// At the level `debug` every call is logged.
fn is_logged(spent: Duration, slow_request: Duration) -> bool {
    spent > slow_request || tracing::enabled!(Level::DEBUG)
}

struct LogEntry<'t> {
    spent: Duration,
    slow_request: Duration,
    path: &'t str,
    remote: Option<Remote>,
    content: Option<(RequestSummary<'t>, ResponseSize)>,
}

#[cold]
fn log(entry: &LogEntry<'_>) {
    let start = SystemTime::now().checked_sub(entry.spent).unwrap_or(SystemTime::UNIX_EPOCH);
    let start = humantime::format_rfc3339_micros(start).to_string();
    let spent = format!("{:?}", entry.spent);
    let remote = entry.remote.map_or_else(|| NO_REMOTE.to_owned(), |remote| remote.to_string());
    let (content, [request_count, request_bytes, count, bytes]) = match &entry.content {
        Some((request, ResponseSize { count, bytes })) => {
            let (request_count, request_bytes) = request.size();
            (request.to_string(), [request_count, request_bytes, *count, signed(*bytes)])
        }
        None => (String::new(), [NOT_COUNTED; 4]),
    };
    macro_rules! event {
        ($level:ident) => {
            tracing::$level!(
                "start time" = start,
                "time spent" = spent,
                "remote" = remote,
                "response type" = entry.path,
                "request count" = request_count,
                "request size" = request_bytes,
                "response count" = count,
                "response size" = bytes,
                "request content" = content,
                "request stats"
            )
        };
    }
    if entry.spent > entry.slow_request { event!(warn) } else { event!(debug) }
}

impl RequestSummary<'_> {
    pub(crate) fn delete_range(request: &DeleteRangeRequest) -> RequestSummary<'static> {
        let (key, range_end) = (request.key.clone(), request.range_end.clone());
        RequestSummary::DeleteRange { key, range_end, bytes: request.encoded_len() }
    }

    pub(crate) fn txn(request: &TxnRequest) -> RequestSummary<'static> {
        let first = request.success.first().or(request.failure.first());
        let first_key = match first.and_then(|op| op.request.as_ref()) {
            Some(Op::RequestRange(range)) => Some(range.key.clone()),
            Some(Op::RequestPut(put)) => Some(put.key.clone()),
            Some(Op::RequestDeleteRange(delete)) => Some(delete.key.clone()),
            Some(Op::RequestTxn(_)) | None => None,
        };
        RequestSummary::Txn {
            compares: request.compare.len(),
            success: request.success.len(),
            failure: request.failure.len(),
            first_key,
            bytes: [&request.failure, &request.success]
                .map(|branch| branch.iter().map(|operation| operation.encoded_len()).sum()),
            succeeded: true,
        }
    }

    /// The first key of a txn, and the length of its operations.
    pub(crate) fn txn_cost(&self) -> (Bytes, usize) {
        match self {
            RequestSummary::Txn { first_key, bytes, .. } => {
                (first_key.clone().unwrap_or_default(), bytes[0] + bytes[1])
            }
            _ => Default::default(),
        }
    }

    /// The number of operations and the bytes, as etcd counts them.
    fn size(&self) -> (i64, i64) {
        match self {
            RequestSummary::Range(request) => (0, signed(request.encoded_len())),
            RequestSummary::Put(request) => (1, signed(request.encoded_len())),
            RequestSummary::DeleteRange { bytes, .. } => (0, signed(*bytes)),
            RequestSummary::Txn { succeeded: true, success, bytes, .. } => {
                (signed(*success), signed(bytes[1]))
            }
            RequestSummary::Txn { failure, bytes, .. } => (signed(*failure), signed(bytes[0])),
        }
    }
}

impl fmt::Display for RequestSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestSummary::Range(request) => {
                write!(f, "key:\"{}\"", Escaped(&request.key))?;
                range_end(f, &request.range_end)?;
                number(f, "limit", request.limit)?;
                number(f, "revision", request.revision)?;
                flag(f, "serializable", request.serializable)?;
                flag(f, "keys_only", request.keys_only)?;
                flag(f, "count_only", request.count_only)
            }
            RequestSummary::Put(request) => {
                let PutRequest { key, value, lease, .. } = request;
                write!(f, "key:\"{}\" value_size:{}", Escaped(key), value.len())?;
                number(f, "lease", *lease)
            }
            RequestSummary::DeleteRange { key, range_end: end, .. } => {
                write!(f, "key:\"{}\"", Escaped(key))?;
                range_end(f, end)
            }
            RequestSummary::Txn { compares, success, failure, first_key, .. } => {
                write!(f, "compares:{compares} success:{success} failure:{failure}")?;
                match first_key {
                    Some(key) => write!(f, " first_key:\"{}\"", Escaped(key)),
                    None => Ok(()),
                }
            }
        }
    }
}

/// A key with everything but printable ASCII escaped.
struct Escaped<'b>(&'b [u8]);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in self.0.iter().flat_map(|byte| byte.escape_ascii()) {
            f.write_char(char::from(byte))?;
        }
        Ok(())
    }
}

fn range_end(f: &mut fmt::Formatter<'_>, end: &[u8]) -> fmt::Result {
    if end.is_empty() { Ok(()) } else { write!(f, " range_end:\"{}\"", Escaped(end)) }
}

fn number(f: &mut fmt::Formatter<'_>, name: &str, number: i64) -> fmt::Result {
    if number == 0 { Ok(()) } else { write!(f, " {name}:{number}") }
}

fn flag(f: &mut fmt::Formatter<'_>, name: &str, is_set: bool) -> fmt::Result {
    if is_set { write!(f, " {name}:true") } else { Ok(()) }
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn a_summary_has_no_values() {
        let put = PutRequest { key: bytes("a\n"), value: bytes("secret"), ..Default::default() };
        assert_eq!(RequestSummary::Put(&put).to_string(), "key:\"a\\n\" value_size:6");
        let range = RangeRequest {
            key: bytes("a"),
            range_end: bytes("\0"),
            limit: 3,
            serializable: true,
            ..Default::default()
        };
        let expected = "key:\"a\" range_end:\"\\x00\" limit:3 serializable:true";
        assert_eq!(RequestSummary::Range(&range).to_string(), expected);
        let delete = DeleteRangeRequest { key: bytes("b"), ..Default::default() };
        assert_eq!(RequestSummary::delete_range(&delete).to_string(), "key:\"b\"");
        let op = |put| etcd_proto::etcdserverpb::RequestOp { request: Some(Op::RequestPut(put)) };
        let txn = TxnRequest { success: vec![op(put)], ..Default::default() };
        let expected = "compares:0 success:1 failure:0 first_key:\"a\\n\"";
        assert_eq!(RequestSummary::txn(&txn).to_string(), expected);
        assert_eq!(RequestSummary::txn(&txn).size(), (1, 14));
    }
}
