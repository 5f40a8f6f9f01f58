//! The metrics of the memory budget and of the quotas of prefixes.

use etcd_budget::{Budget, Pool};
use etcd_metrics::families::Families;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse};

use crate::components::Components;

pub(super) fn collect(member: &Components, families: &mut Families) {
    let budget = member.views.budget();
    families.int_gauge(
        "etcd_budget_limit_bytes",
        "The memory limit.",
        budget.options().memory_bytes as u64,
    );
    families.int_gauge(
        "etcd_budget_baseline_bytes",
        "Memory in use that no pool counts.",
        budget.baseline() as u64,
    );
    let mut by_pool = |name, help, read: fn(&Budget, Pool) -> usize| {
        let values =
            Pool::ALL.iter().map(|pool| (vec![("pool", pool.name())], read(budget, *pool) as f64));
        families.gauges(name, help, values);
    };
    by_pool("etcd_budget_capacity_bytes", "Bytes that a pool may hold.", Budget::capacity);
    by_pool("etcd_budget_used_bytes", "Bytes that a pool holds.", Budget::used);
    by_pool("etcd_budget_waiting", "Requests that wait for a pool.", Budget::waiting);
    let reached =
        budget.limits_reached().into_iter().map(|(limit, count)| (vec![("limit", limit)], count));
    families.counters("etcd_budget_limit_reached_total", "Delays and refusals.", reached);
    let prefixes = member.views.tenants().usage();
    let mut by_prefix = |name, help, read: fn(&PrefixLimit, &PrefixUse) -> i64| {
        let values = prefixes.iter().filter_map(|(limit, used)| {
            Some((vec![("prefix", str::from_utf8(&limit.prefix).ok()?)], read(limit, used) as f64))
        });
        families.gauges(name, help, values);
    };
    by_prefix("etcd_budget_prefix_keys", "Live keys of a prefix.", |_, used| used.keys);
    by_prefix("etcd_budget_prefix_bytes", "Live bytes of a prefix.", |_, used| used.bytes);
    by_prefix(
        "etcd_budget_prefix_history_bytes",
        "Bytes of a prefix's replaced and deleted values that are not compacted.",
        |_, used| used.history_bytes,
    );
    by_prefix("etcd_budget_prefix_max_keys", "The quota of keys.", |limit, _| limit.max_keys);
    by_prefix("etcd_budget_prefix_max_bytes", "The quota of bytes.", |limit, _| limit.max_bytes);
}
