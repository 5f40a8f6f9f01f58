//! The metrics of a member. They are read from its state when they are collected.

mod member;
mod keys;
mod disk;
mod budget;
mod caches;
mod consensus;

use std::sync::Arc;

use etcd_audit::AuditLog;
use etcd_metrics::families;
use etcd_metrics::families::Families;
use prometheus::Registry;

use crate::Metrics;
use crate::components::Components;

/// A feature gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// `ALPHA`, `BETA`, or empty for a stable feature.
    pub stage: &'static str,
    /// Whether it is enabled.
    pub is_on: bool,
}

/// Registers all metrics of a member, except that of its audit log.
pub(crate) fn register(
    registry: &Registry,
    components: &Arc<Components>,
    server_version: &'static str,
    features: Vec<Feature>,
) {
    let register = |name: &str, collect: fn(&Components, &mut Families)| {
        let components = components.clone();
        families::register(registry, name, move |families| collect(&components, families));
    };
    register("calls", |member, families| member.metrics.collect(families));
    register("keys", |member, families| keys::collect(&member.views, families));
    register("budget", budget::collect);
    register("caches", caches::collect);
    register("disk", disk::collect);
    register("consensus", consensus::collect);
    Metrics::register_process(registry);
    let components = components.clone();
    families::register(registry, "member", move |families| {
        member::collect(&components, server_version, &features, families);
    });
}

pub(crate) fn register_audit(registry: &Registry, log: Arc<AuditLog>) {
    families::register(registry, "audit", move |families| {
        let help = "Lines that the audit log has lost to a full queue or a failed write.";
        families.counter("etcd_audit_dropped_lines_total", help, log.dropped().lines());
        let help = "When the audit log has last lost a line; 0 if it has lost none.";
        let last_drop = log.dropped().last_seconds();
        families.int_gauge("etcd_audit_last_drop_timestamp_seconds", help, last_drop);
        let help = "Responses that did not wait until their audit line was written and synced.";
        families.counter("etcd_audit_early_responses_total", help, log.early_responses());
    });
}
