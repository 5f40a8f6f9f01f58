//! The metrics of the memory budget and of the quotas of prefixes.

use etcd_apply::PrefixUsage;
use etcd_budget::{Budget, Pool};
use etcd_metrics::families::Families;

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
    let quotas = member.views.prefix_quotas();
    let mut by_prefix = |name, help, read: fn(&PrefixUsage) -> i64| {
        let values = quotas.iter().filter_map(|usage| {
            Some((vec![("prefix", str::from_utf8(&usage.quota.prefix).ok()?)], read(usage) as f64))
        });
        families.gauges(name, help, values);
    };
    by_prefix("etcd_budget_prefix_keys", "Live keys of a prefix.", |usage| usage.keys);
    by_prefix("etcd_budget_prefix_bytes", "Live bytes of a prefix.", |usage| usage.bytes);
    by_prefix("etcd_budget_prefix_max_keys", "The quota of keys.", |usage| usage.quota.max_keys);
    by_prefix("etcd_budget_prefix_max_bytes", "The quota of bytes.", |usage| usage.quota.max_bytes);
}
