//! Counts the spans that wait for the collector, and those that are lost.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{BatchSpanProcessor, Span, SpanData, SpanProcessor};

/// OpenTelemetry's variable for the size of the queue, and its default.
const CAPACITY_VARIABLE: &str = "OTEL_BSP_MAX_QUEUE_SIZE";
const DEFAULT_CAPACITY: usize = 2048;
/// While spans keep being lost, the log says so this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Counts the spans in the SDK's queue, because the SDK drops spans without reporting it.
#[derive(Debug)]
pub(crate) struct Backlog {
    capacity: usize,
    /// Invariant: at least the length of the SDK's queue, and at most `capacity`.
    waiting: AtomicUsize,
    /// The spans lost since the last report.
    dropped: AtomicUsize,
    reported_at: Mutex<Option<Instant>>,
}

impl Backlog {
    pub(crate) fn from_environment() -> Backlog {
        let capacity = std::env::var(CAPACITY_VARIABLE).ok().and_then(|text| text.parse().ok());
        Backlog {
            capacity: capacity.unwrap_or(DEFAULT_CAPACITY),
            waiting: AtomicUsize::new(0),
            dropped: AtomicUsize::new(0),
            reported_at: Mutex::new(None),
        }
    }

    /// Notes that spans have left the queue.
    pub(crate) fn remove(&self, spans: usize) {
        self.waiting.fetch_sub(spans, Ordering::AcqRel);
    }

    pub(crate) fn add_dropped(&self, spans: usize) {
        self.dropped.fetch_add(spans, Ordering::Relaxed);
    }

    /// Logs the lost spans, unless that was done recently.
    pub(crate) fn report_if_due(&self) {
        let mut reported_at = self.reported_at.lock().unwrap_or_else(PoisonError::into_inner);
        if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) && self.report() {
            *reported_at = Some(Instant::now());
        }
    }

    /// Logs the lost spans, and returns whether there were any.
    pub(crate) fn report(&self) -> bool {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            tracing::warn!(dropped, "dropped spans");
        }
        dropped > 0
    }

    fn try_add(&self) -> bool {
        let one_more = |waiting: usize| (waiting < self.capacity).then_some(waiting + 1);
        self.waiting.try_update(Ordering::AcqRel, Ordering::Acquire, one_more).is_ok()
    }
}

/// Passes a span to the SDK's processor only if its queue has room.
#[derive(Debug)]
pub(crate) struct CountingProcessor {
    pub(crate) processor: BatchSpanProcessor,
    pub(crate) backlog: Arc<Backlog>,
}

impl SpanProcessor for CountingProcessor {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.processor.on_start(span, context);
    }

    fn on_end(&self, span: SpanData) {
        if self.backlog.try_add() {
            self.processor.on_end(span);
        } else {
            self.backlog.add_dropped(1);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.processor.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        let result = self.processor.shutdown_with_timeout(timeout);
        self.backlog.report();
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.processor.set_resource(resource);
    }
}
