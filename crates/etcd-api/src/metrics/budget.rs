//! The metrics of the memory budget and of the quotas of prefixes.

use etcd_budget::{Budget, Pool};
use etcd_metrics::families::Families;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse};

use crate::components::Components;

/// The most prefixes that have metrics, and the most bytes of their names together. All series then take about 1 MiB,
/// which Prometheus and `etcdctl doctor` can read.
const MAX_PREFIXES: usize = 2000;
const MAX_NAME_BYTES: usize = 128 << 10;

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
    let max_history_bytes = member.views.quota.max_history_bytes().unwrap_or(0);
    let prefixes = fullest(member.views.tenants().usage(), max_history_bytes);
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

/// The prefixes that are nearest to one of their limits, so that the alerts fire for them however many there are.
fn fullest(
    mut prefixes: Vec<(PrefixLimit, PrefixUse)>,
    max_history_bytes: u64,
) -> Vec<(PrefixLimit, PrefixUse)> {
    let share = |used: i64, max: i64| if max > 0 { used as f64 / max as f64 } else { 0.0 };
    let fullness = |(limit, used): &(PrefixLimit, PrefixUse)| {
        let live = share(used.keys, limit.max_keys).max(share(used.bytes, limit.max_bytes));
        live.max(share(used.history_bytes, max_history_bytes.cast_signed()))
    };
    prefixes.sort_by(|one, other| fullness(other).total_cmp(&fullness(one)));
    prefixes.truncate(MAX_PREFIXES);
    let mut name_bytes = 0;
    prefixes.retain(|(limit, _)| {
        name_bytes += limit.prefix.len();
        name_bytes <= MAX_NAME_BYTES
    });
    prefixes
}
