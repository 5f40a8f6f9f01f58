//! The metrics of a member. They are read from its state when they are collected.

mod member;
mod keys;
mod disk;
mod budget;
mod consensus;

use etcd_grpc::families;
use etcd_grpc::families::Families;
use prometheus::Registry;

use crate::{Api, Metrics};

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

impl Metrics {
    /// Registers all metrics of a member.
    ///
    /// # Panics
    /// If the registry has the metrics of a member.
    pub fn register(registry: &Registry, api: &Api, features: Vec<Feature>) {
        let register = |name: &str, collect: fn(&Api, &mut Families)| {
            let api = api.clone();
            families::register(registry, name, move |families| collect(&api, families));
        };
        register("calls", |api, families| api.metrics.collect(families));
        register("keys", |api, families| keys::collect(&api.views, families));
        register("budget", budget::collect);
        register("disk", disk::collect);
        register("consensus", consensus::collect);
        Metrics::register_process(registry);
        let api = api.clone();
        families::register(registry, "member", move |families| {
            member::collect(&api, &features, families);
        });
    }
}
