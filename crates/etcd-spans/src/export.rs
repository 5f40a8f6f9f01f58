//! Exports spans to a collector over gRPC (OTLP), in batches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt as _, Tracer as _,
    TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{SpanExporter as OtlpExporter, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{
    BatchSpanProcessor, Sampler, SdkTracer, SdkTracerProvider, Span, SpanData, SpanExporter,
};
use tonic::Code;
use tonic::transport::Endpoint;

use crate::Incoming;
use crate::backlog::{Backlog, CountingProcessor};
use crate::code::{is_server_error, name};

/// The instrumentation scope of all spans.
const SCOPE: &str = "etcd";
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// gRPC's port for a target without one.
const DEFAULT_PORT: u16 = 443;
/// Sampling rates are given per million.
const MILLION: f64 = 1_000_000.0;

/// The options of the exporter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportOptions {
    /// The collector, as gRPC names a target: `host:port`, `:port`, `dns:///host:port` or `unix:///path`.
    pub address: String,
    /// The name of the service.
    pub service_name: String,
    /// The id of this instance of the service, if it has one.
    pub instance_id: Option<String>,
    /// How many of a million requests are sampled if the caller does not decide it. With 0, only
    /// requests that the caller samples are exported.
    pub samples_per_million: u32,
}

/// An invalid address of the collector.
#[derive(Debug)]
pub struct Error(String);

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

/// The running exporter.
pub(crate) struct Exporter {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
    /// Whether a request is sampled only if its caller has sampled it.
    only_with_parent: bool,
}

impl Exporter {
    /// Starts the exporter. It connects to the collector when there is something to export.
    pub(crate) fn start(options: &ExportOptions) -> Result<Exporter, Error> {
        let collector = Endpoint::from_shared(collector_url(&options.address))
            .map_err(|error| Error(format!("{error}: {}", options.address)))?;
        let exporter = OtlpExporter::builder()
            .with_tonic()
            .with_channel(collector.timeout(EXPORT_TIMEOUT).connect_lazy())
            .build()
            .map_err(|error| Error(error.to_string()))?;
        let backlog = Arc::new(Backlog::from_environment());
        let fails = AtomicBool::new(false);
        let exporter = LoggingExporter { exporter, fails, backlog: Arc::clone(&backlog) };
        // By default at most 2048 spans are buffered, for at most 5 s. Environment variables can
        // change this.
        let processor = BatchSpanProcessor::builder(exporter).build();
        let provider = SdkTracerProvider::builder()
            .with_span_processor(CountingProcessor { processor, backlog })
            .with_resource(resource(options))
            .with_sampler(Sampler::ParentBased(Box::new(sampler(options.samples_per_million))))
            .build();
        let tracer = provider.tracer(SCOPE);
        let only_with_parent = options.samples_per_million == 0;
        Ok(Exporter { provider, tracer, only_with_parent })
    }

    /// The span of a call, if it is sampled.
    pub(crate) fn begin(&self, call: &Incoming<'_>) -> Option<Span> {
        // Most callers send no span, so this avoids the cost of creating one.
        if self.only_with_parent && !call.has_parent() {
            return None;
        }
        let builder = SpanBuilder::from_name(call.name().to_owned()).with_kind(SpanKind::Server);
        let mut span = self.tracer.build_with_context(builder, &call.parent());
        if !span.span_context().is_sampled() {
            return None;
        }
        span.set_attributes(call.attributes().into_iter().map(KeyValue::from));
        Some(span)
    }

    /// The span of a step, with the given parent.
    pub(crate) fn step(&self, builder: SpanBuilder, parent: &SpanContext) -> Span {
        let parent = Context::new().with_remote_span_context(parent.clone());
        self.tracer.build_with_context(builder.with_kind(SpanKind::Internal), &parent)
    }

    /// Exports the pending spans and stops. Blocks for at most `limit`.
    pub(crate) fn stop(&self, limit: Duration) {
        if let Err(error) = self.provider.shutdown_with_timeout(limit) {
            tracing::warn!(%error, "the last spans were not exported");
        }
    }
}

/// Converts a target of gRPC, as etcd takes it, to the URL that tonic takes.
fn collector_url(target: &str) -> String {
    let address = match target.split_once(':') {
        Some(("unix", _)) => return target.to_owned(),
        Some(("unix-abstract", name)) => return format!("unix:\0{name}"),
        // A name server may precede the last slash. The host's own are asked instead.
        Some(("dns" | "passthrough", rest)) if rest.parse::<u16>().is_err() => {
            rest.rsplit_once('/').map_or(rest, |(_, address)| address)
        }
        _ => target,
    };
    match address.rsplit_once(':') {
        Some(("", port)) => format!("http://localhost:{port}"),
        Some((_, port)) if !port.ends_with(']') => format!("http://{address}"),
        _ => format!("http://{address}:{DEFAULT_PORT}"),
    }
}

/// The attributes that all spans share.
fn resource(options: &ExportOptions) -> Resource {
    let mut attributes = vec![KeyValue::new("service.name", options.service_name.clone())];
    if let Some(id) = &options.instance_id {
        attributes.push(KeyValue::new("service.instance.id", id.clone()));
    }
    Resource::builder_empty()
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(attributes)
        .build()
}

fn sampler(samples_per_million: u32) -> Sampler {
    match samples_per_million {
        0 => Sampler::AlwaysOff,
        samples => Sampler::TraceIdRatioBased(f64::from(samples) / MILLION),
    }
}

/// Sets the status of a call's span.
pub(crate) fn set_status(span: &mut Span, code: Code, message: &str) {
    span.set_attribute(KeyValue::new("rpc.response.status_code", name(code)));
    if is_server_error(code) {
        span.set_status(Status::error(message.to_owned()));
    }
}

/// An exporter that logs when exports start to fail, and when they succeed again.
#[derive(Debug)]
struct LoggingExporter<E> {
    exporter: E,
    fails: AtomicBool,
    backlog: Arc<Backlog>,
}

impl<E: SpanExporter> SpanExporter for LoggingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.backlog.remove(spans);
        let result = self.exporter.export(batch).await;
        let failed = self.fails.swap(result.is_err(), Ordering::Relaxed);
        match &result {
            Err(error) if !failed => tracing::warn!(%error, spans, "spans cannot be exported"),
            Ok(()) if failed => tracing::info!(spans, "spans are exported again"),
            _ => {}
        }
        match result {
            Ok(()) => self.backlog.report_if_due(),
            Err(_) => self.backlog.add_dropped(spans),
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_grpc_target_names_its_collector() {
        for (target, url) in [
            ("otel:4317", "http://otel:4317"),
            ("[::1]:4317", "http://[::1]:4317"),
            (":4317", "http://localhost:4317"),
            ("otel", "http://otel:443"),
            ("[::1]", "http://[::1]:443"),
            ("dns:4317", "http://dns:4317"),
            ("dns:otel:4317", "http://otel:4317"),
            ("dns:///otel:4317", "http://otel:4317"),
            ("dns://10.0.0.10/otel:4317", "http://otel:4317"),
            ("passthrough:///:4317", "http://localhost:4317"),
            ("unix:///run/otel.sock", "unix:///run/otel.sock"),
            ("unix-abstract:otel", "unix:\0otel"),
        ] {
            assert_eq!(collector_url(target), url);
        }
    }
}
