//! The counters of one gRPC method, and the guard that counts one call.

use std::sync::{Arc, OnceLock};

use axum::http::HeaderMap;
use etcd_metrics::{Counter, Stopwatch};
use prometheus::{Histogram, HistogramVec};
use tonic::Code;

use crate::header_lookup::find_header;
use crate::methods::{Exported, GrpcService, RpcType};

/// The number of gRPC's status codes.
pub(crate) const CODES: usize = 17;

/// The counters of one method. Each call increments as few as possible: derived values are computed
/// when the metrics are collected.
pub struct MethodMetrics {
    /// Like `/etcdserverpb.KV/Put`.
    pub path: String,
    /// The service that has the method.
    pub service: GrpcService,
    /// Like `Put`.
    pub name: &'static str,
    /// How many messages it takes and returns.
    pub rpc_type: RpcType,
    exported: Exported,
    started: Counter,
    /// Messages received, if requests are a stream.
    received: Counter,
    /// Messages sent, if responses are a stream.
    sent: Counter,
    /// Calls that ended with a status, by its code.
    handled: [Counter; CODES],
    /// Calls that were dropped without a status.
    dropped: Counter,
    /// Set if calls are timed.
    latency: Option<Latency>,
    /// Bytes of messages, without their prefixes.
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
}

/// The histogram of a method's durations. It exists from the first call on.
struct Latency {
    family: HistogramVec,
    labels: [&'static str; 3],
    histogram: OnceLock<Histogram>,
}

impl Latency {
    fn histogram(&self) -> &Histogram {
        self.histogram.get_or_init(|| self.family.with_label_values(&self.labels))
    }
}

impl MethodMetrics {
    pub(crate) fn new(
        service: GrpcService,
        name: &'static str,
        rpc_type: RpcType,
        exported: Exported,
    ) -> MethodMetrics {
        MethodMetrics {
            path: format!("/{}/{name}", service.name()),
            service,
            name,
            rpc_type,
            exported,
            started: Counter::new(),
            received: Counter::new(),
            sent: Counter::new(),
            handled: Default::default(),
            dropped: Counter::new(),
            latency: None,
            received_bytes: Counter::new(),
            sent_bytes: Counter::new(),
        }
    }

    /// Records the duration of each call in a histogram of `family`.
    pub(crate) fn time(&mut self, family: &HistogramVec) {
        let labels = [self.name, self.service.name(), self.rpc_type.label()];
        let latency = Latency { family: family.clone(), labels, histogram: OnceLock::new() };
        if self.exported == Exported::FromStart {
            latency.histogram();
        }
        self.latency = Some(latency);
    }

    /// Counts a message of a request stream.
    pub(crate) fn count_received(&self) {
        self.received.increment();
    }

    /// Counts a message of a response stream.
    pub(crate) fn count_sent(&self) {
        self.sent.increment();
    }

    /// Whether a counter with this value is exported.
    pub(crate) fn exports(&self, count: u64) -> bool {
        self.exported == Exported::FromStart || count > 0
    }

    pub(crate) fn started(&self) -> u64 {
        self.started.get()
    }

    /// Messages received: one for each call, unless requests are a stream.
    pub(crate) fn received(&self) -> u64 {
        match self.rpc_type {
            RpcType::BidiStream => self.received.get(),
            RpcType::Unary | RpcType::ServerStream => self.started(),
        }
    }

    /// Messages sent. For unary calls etcd counts the results of the handlers: also errors, and
    /// responses that do not reach the client.
    pub(crate) fn sent(&self) -> u64 {
        match self.rpc_type {
            RpcType::Unary => self.handled.iter().map(Counter::get).sum(),
            RpcType::ServerStream | RpcType::BidiStream => self.sent.get(),
        }
    }

    /// Calls that ended with the code of this number.
    pub(crate) fn handled(&self, code: usize) -> u64 {
        let dropped = if code == Code::Cancelled as usize { self.dropped.get() } else { 0 };
        self.handled[code].get() + dropped
    }
}

/// A call in progress. If it is dropped without a status, it counts as cancelled.
pub struct Call {
    method: Arc<MethodMetrics>,
    state: State,
    /// Set if calls are timed.
    started: Option<Stopwatch>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    InProgress,
    Ended,
}

impl Call {
    /// Counts the start of a call.
    pub fn start(method: Arc<MethodMetrics>) -> Call {
        method.started.increment();
        let started = method.latency.is_some().then(Stopwatch::start);
        Call { method, state: State::InProgress, started }
    }

    /// The method that is called.
    pub fn method(&self) -> &MethodMetrics {
        &self.method
    }

    /// Counts the end of the call, unless it has ended before.
    pub(crate) fn end(&mut self, code: Code) {
        if self.set_ended() {
            self.method.handled[code as usize].increment();
        }
    }

    /// Returns whether the call was in progress.
    fn set_ended(&mut self) -> bool {
        if self.state == State::Ended {
            return false;
        }
        self.state = State::Ended;
        if let (Some(latency), Some(started)) = (&self.method.latency, self.started) {
            latency.histogram().observe(started.elapsed().as_secs_f64());
        }
        true
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.set_ended() {
            self.method.dropped.increment();
        }
    }
}

/// The status code in headers or trailers.
pub(crate) fn grpc_status(headers: &HeaderMap) -> Option<Code> {
    find_header(headers, "grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}
