//! Starts request tracing: the span export to a collector, and the recent requests for the debug
//! pages.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use etcd_config::{LogLevel, Logging, Tracing};
use etcd_raft::{OnApplied, Payload};
use etcd_spans::{ExportOptions, Recent, Spans};

/// How long a stopping member tries to export pending spans.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// The destinations of traces.
pub(crate) struct Tracers {
    /// `None` if tracing is disabled.
    pub(crate) spans: Option<Spans>,
    /// The recent requests that the debug pages show.
    pub(crate) recent: Option<Recent>,
}

/// Starts tracing as configured. As in etcd, the log level `debug` enables the debug pages.
pub(crate) fn start(options: &Tracing, logging: &Logging) -> Tracers {
    let recent = (logging.log_level == LogLevel::Debug).then(Recent::default);
    let export = options.enable_distributed_tracing.then(|| export(options));
    let started = Spans::start(export.as_ref(), recent.clone());
    let spans = started.unwrap_or_else(|error| {
        // As in etcd, the member starts even if the collector cannot be used.
        let address = options.distributed_tracing_address.as_str();
        tracing::warn!(%error, address, "spans are not exported");
        Spans::start(None, recent.clone()).unwrap_or_default()
    });
    Tracers { spans, recent }
}

/// Tells the traces when the commands of this member's callers were applied.
pub(crate) fn record_applies(spans: &Spans) -> OnApplied {
    let applies = spans.applies().clone();
    Arc::new(move |entries, started| {
        let proposals = entries.iter().flat_map(|entry| match &entry.payload {
            Payload::Commands(proposals) => &proposals[..],
            Payload::Blank | Payload::Membership(_) => &[],
        });
        let ids = proposals.filter(|proposal| proposal.awaited).map(|proposal| proposal.id);
        applies.note(ids, started, SystemTime::now());
    })
}

/// Exports pending spans, and stops.
pub(crate) async fn stop(spans: Option<Spans>) {
    let Some(spans) = spans else { return };
    // The task does not panic, and only a stopping runtime cancels it.
    let _ = tokio::task::spawn_blocking(move || spans.stop(FLUSH_TIMEOUT)).await;
}

fn export(options: &Tracing) -> ExportOptions {
    let instance_id = options.distributed_tracing_instance_id.clone();
    // The configuration allows at most a million.
    let samples = u32::try_from(options.distributed_tracing_sampling_rate).unwrap_or_default();
    ExportOptions {
        address: options.distributed_tracing_address.clone(),
        service_name: options.distributed_tracing_service_name.clone(),
        instance_id: (!instance_id.is_empty()).then_some(instance_id),
        samples_per_million: samples,
    }
}
