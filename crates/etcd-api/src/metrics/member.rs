//! Metrics of the member's identity, version and feature gates.

use etcd_metrics::families::Families;

use crate::Feature;
use crate::components::Components;

pub(super) fn collect(
    member: &Components,
    server_version: &str,
    features: &[Feature],
    families: &mut Families,
) {
    let id = member.member_id.to_string();
    families.gauges("etcd_server_id", "The id of this member.", [(vec![("server_id", &*id)], 1.0)]);
    let version = [(vec![("server_version", server_version)], 1.0)];
    families.gauges(
        "etcd_server_version",
        "The version of etcd that etcd-rust is compatible with.",
        version,
    );
    let build = [(vec![("version", env!("CARGO_PKG_VERSION"))], 1.0)];
    families.gauges("etcd_build_info", "The version of etcd-rust itself.", build);
    let features = features.iter().map(|Feature { name, stage, is_on }| {
        (vec![("name", *name), ("stage", *stage)], f64::from(u8::from(*is_on)))
    });
    families.gauges("etcd_server_feature_enabled", "Feature gates: 1 if enabled.", features);
}
