//! The metrics of etcd's gRPC library.

use std::collections::HashMap;
use std::sync::Arc;

use etcd_metrics::Counter;
use prometheus::{HistogramOpts, HistogramVec, Registry};

use crate::method_metrics;
use crate::method_metrics::MethodMetrics;
use crate::methods::{ALL, Methods};
use etcd_metrics::families;
use etcd_metrics::families::{Families, Labels};

/// Clients cannot add keys, so the hash need not resist collisions.
type MethodsByPath = HashMap<String, Arc<MethodMetrics>, foldhash::fast::FixedState>;

/// The values of the label `grpc_code`, by the number of the code.
const CODES: [&str; method_metrics::CODES] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The level of detail of the metrics (`--metrics`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Calls are counted.
    Basic,
    /// Calls are counted and timed.
    Extensive,
}

/// The metrics of all calls. Clones share them.
#[derive(Clone)]
pub struct CallMetrics {
    methods: Arc<MethodsByPath>,
}

impl CallMetrics {
    /// Registers the metrics of etcd's gRPC library, all at zero.
    ///
    /// # Panics
    /// If the registry has metrics of these names.
    #[must_use]
    pub fn new(registry: &Registry, detail: Detail) -> CallMetrics {
        let latency = (detail == Detail::Extensive).then(|| register_latency(registry));
        let methods = ALL.iter().flat_map(|Methods { service, rpc_type, names, exported }| {
            let methods =
                names.iter().map(|name| MethodMetrics::new(*service, name, *rpc_type, *exported));
            methods.map(|mut method| {
                if let Some(latency) = &latency {
                    method.time(latency);
                }
                (method.path.clone(), Arc::new(method))
            })
        });
        let methods: Arc<MethodsByPath> = Arc::new(methods.collect());
        let collected = methods.clone();
        families::register(registry, "grpc", move |families| collect_grpc(&collected, families));
        CallMetrics { methods }
    }

    /// The metrics of the method at a path; `None` if etcd does not count it.
    pub fn method(&self, path: &str) -> Option<&Arc<MethodMetrics>> {
        self.methods.get(path)
    }

    /// Adds the bytes that all calls have received and sent.
    pub fn collect(&self, families: &mut Families) {
        let sum = |bytes: fn(&MethodMetrics) -> &Counter| {
            let all = self.methods.values().map(|method| bytes(method).get());
            [(Labels::new(), all.fold(0, u64::wrapping_add))]
        };
        families.counters(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes of messages received from clients.",
            sum(|method| &method.received_bytes),
        );
        families.counters(
            "etcd_network_client_grpc_sent_bytes_total",
            "Bytes of messages sent to clients.",
            sum(|method| &method.sent_bytes),
        );
    }
}

/// Registers the durations of calls.
fn register_latency(registry: &Registry) -> HistogramVec {
    let help = "Histogram of response latency (seconds) of gRPC that had been application-level \
                handled by the server.";
    let options = HistogramOpts::new("grpc_server_handling_seconds", help);
    let family = HistogramVec::new(options, &["grpc_method", "grpc_service", "grpc_type"]);
    let family = family.expect("the names are valid");
    registry.register(Box::new(family.clone())).expect("nothing else has this name");
    family
}

/// Adds the counters of etcd's gRPC library.
fn collect_grpc(methods: &MethodsByPath, families: &mut Families) {
    type ReadCount = fn(&MethodMetrics) -> u64;
    let counters: [(&str, &str, ReadCount); 3] = [
        ("started", "Total number of RPCs started on the server.", MethodMetrics::started),
        (
            "msg_received",
            "Total number of RPC stream messages received on the server.",
            MethodMetrics::received,
        ),
        (
            "msg_sent",
            "Total number of gRPC stream messages sent by the server.",
            MethodMetrics::sent,
        ),
    ];
    for (name, help, counter) in counters {
        let counts = methods.values().map(|method| (method, counter(method)));
        let exported = counts.filter(|(method, count)| method.exports(*count));
        let counts = exported.map(|(method, count)| (labels(method), count));
        families.counters(&format!("grpc_server_{name}_total"), help, counts);
    }
    let handled = methods.values().flat_map(|method| {
        let counts = CODES.into_iter().enumerate();
        let counts = counts.map(|(number, code)| (code, method.handled(number)));
        counts.filter(|(_, count)| method.exports(*count)).map(|(code, count)| {
            let labels = [("grpc_code", code)].into_iter().chain(labels(method));
            (labels.collect(), count)
        })
    });
    families.counters(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, regardless of success or failure.",
        handled,
    );
}

fn labels(method: &MethodMetrics) -> Labels<'_> {
    vec![
        ("grpc_method", method.name),
        ("grpc_service", method.service.name()),
        ("grpc_type", method.rpc_type.label()),
    ]
}
