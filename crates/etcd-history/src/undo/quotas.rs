//! Compares a plan with the quotas of key prefixes.

use std::collections::HashMap;

use etcd_cli::{quote, size};
use etcd_proto::etcdserverpb::{PrefixUse, TenantListResponse};

use super::step::{Status, Step};

/// No reserve of a quota is larger than the quota divided by this, plus [`MAX_SMALL_RESERVE`].
const RESERVE_DIVISOR: i64 = 6;
const MAX_SMALL_RESERVE: i64 = 2560;

/// What a step adds to the use of a quota.
type Added = fn(&Step) -> i64;

/// What a plan does to one quota: `max-keys` or `max-bytes` of one prefix.
pub(super) struct QuotaUse {
    /// The prefix and the quota, for a message.
    name: String,
    max: i64,
    used: i64,
    /// The sums of what the steps add: of all, of the puts, and of the puts that add something.
    net: i64,
    of_puts: i64,
    of_growing: i64,
    /// What the puts add that may use a reserve, since they update a key or have a lease.
    of_reserved: i64,
    creates_keys: bool,
    creates_unleased_keys: bool,
}

impl QuotaUse {
    /// The quotas of all prefixes in which the plan writes.
    pub(super) fn of(list: &TenantListResponse, steps: &[Step]) -> Vec<QuotaUse> {
        let mut planned = Vec::from_iter(steps.iter().filter(|it| it.status == Status::Planned));
        planned.sort_by_key(|step| &step.key);
        let uses: HashMap<_, _> = list.prefixes.iter().map(|it| (&it.prefix, it)).collect();
        let mut quotas = Vec::new();
        for limit in list.limits.iter().flat_map(|it| &it.prefixes) {
            let from = &planned[planned.partition_point(|step| step.key < limit.prefix)..];
            let steps = &from[..from.partition_point(|step| step.key.starts_with(&limit.prefix))];
            let Some(used) = uses.get(&limit.prefix) else { continue };
            let both: [(_, _, _, Added); 2] = [
                ("max-keys", limit.max_keys, used.keys, Step::added_keys),
                ("max-bytes", limit.max_bytes, used.bytes, Step::added_bytes),
            ];
            for (quota, max, used, added) in both {
                if max == 0 || steps.is_empty() {
                    continue;
                }
                let puts = || steps.iter().filter(|step| step.target.is_some());
                quotas.push(QuotaUse {
                    name: match limit.prefix.is_empty() {
                        true => format!("{quota} of all keys"),
                        false => format!("{quota} of the prefix {}", quote(&limit.prefix)),
                    },
                    max,
                    used,
                    net: steps.iter().map(|step| added(step)).sum(),
                    of_puts: puts().map(|step| added(step)).sum(),
                    of_growing: puts().map(|step| added(step).max(0)).sum(),
                    of_reserved: puts()
                        .filter(|step| !creates_unleased_key(step))
                        .map(|step| added(step).max(0))
                        .sum(),
                    creates_unleased_keys: puts().any(|step| creates_unleased_key(step)),
                    creates_keys: puts().any(|step| step.added_keys() > 0),
                });
            }
        }
        quotas
    }

    /// Says why the plan does not fit. A prefix that is over its quota may still shrink, but takes no new key.
    pub(super) fn shortage(&self) -> Option<String> {
        let QuotaUse { name, max, used, net, .. } = self;
        let needed = used + net;
        let grows = self.of_puts > 0 && (*net > 0 || self.creates_keys);
        (grows && needed > *max).then(|| {
            format!(
                "{name} is {max}, and the plan needs {needed}, so it would stop halfway. Delete keys, or have the \
                 quota raised"
            )
        })
    }

    /// Whether a shortage is certain, since the reserve of the quota cannot make up for it.
    pub(super) fn exceeds_reserve(&self) -> bool {
        let excess = self.used + self.net - self.max;
        let lacks_reserve = self.creates_unleased_keys && excess > self.of_reserved;
        lacks_reserve || excess > self.max / RESERVE_DIVISOR + MAX_SMALL_RESERVE
    }

    /// Whether the plan fits only if it makes room before it uses that.
    pub(super) fn needs_room_first(&self) -> bool {
        self.of_growing > 0
            && self.used + self.of_growing > self.max
            && self.used + self.net <= self.max
    }
}

fn creates_unleased_key(step: &Step) -> bool {
    step.mod_revision == 0 && step.target.as_ref().is_some_and(|kv| kv.lease == 0)
}

/// Says why a prefix takes none of the plan's puts while the store has only `free_bytes` left: its history is too large.
pub(super) fn excess_history(
    list: &TenantListResponse,
    steps: &[Step],
    free_bytes: u64,
) -> Option<String> {
    let max = list.max_history_bytes;
    if free_bytes >= max {
        return None;
    }
    let mut over = list.prefixes.iter().filter(|it| it.history_bytes.unsigned_abs() > max);
    let PrefixUse { prefix, history_bytes, .. } = over.find(|outer| {
        // History counts only for the longest limited prefix of a key.
        let inner = list.prefixes.iter().map(|it| &it.prefix);
        let inner = Vec::from_iter(
            inner.filter(|it| **it != outer.prefix && it.starts_with(&outer.prefix)),
        );
        let mut puts =
            steps.iter().filter(|it| it.status == Status::Planned && it.target.is_some());
        puts.any(|put| {
            put.key.starts_with(&outer.prefix) && !inner.iter().any(|it| put.key.starts_with(it))
        })
    })?;
    Some(format!(
        "the prefix {} has {} of history, so it takes no puts while the store is nearly full",
        quote(prefix),
        size(history_bytes.unsigned_abs())
    ))
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::{PrefixLimit, TenantLimits};
    use etcd_proto::mvccpb::KeyValue;

    use super::*;

    /// Each change is a key, and the lengths of its value before and after. The prefix `t/` may have 100 bytes.
    fn verdict(
        used: i64,
        changes: &[(&'static str, Option<usize>, Option<usize>)],
    ) -> &'static str {
        let step = |&(key, before, after): &(&'static str, Option<usize>, Option<usize>)| {
            let kv = |length| KeyValue {
                key: key.into(),
                value: vec![0; length].into(),
                mod_revision: 2,
                ..KeyValue::default()
            };
            Step::new(before.map(kv).as_ref(), after.map(kv)).expect("a change")
        };
        let limit = PrefixLimit { prefix: "t/".into(), max_bytes: 100, ..PrefixLimit::default() };
        let list = TenantListResponse {
            limits: Some(TenantLimits { prefixes: vec![limit], ..TenantLimits::default() }),
            prefixes: vec![PrefixUse { prefix: "t/".into(), bytes: used, ..PrefixUse::default() }],
            ..TenantListResponse::default()
        };
        match QuotaUse::of(&list, &Vec::from_iter(changes.iter().map(step))).first() {
            Some(quota) if quota.shortage().is_some() => "refused",
            Some(quota) if quota.needs_room_first() => "room first",
            _ => "as it is",
        }
    }

    #[test]
    fn a_plan_fits_if_its_result_does() {
        assert_eq!(verdict(90, &[("t/a", None, Some(7))]), "as it is");
        assert_eq!(verdict(90, &[("t/a", None, Some(8))]), "refused");
        assert_eq!(verdict(90, &[("s/a", None, Some(8)), ("u/a", None, Some(8))]), "as it is");
        assert_eq!(verdict(90, &[("t/a", None, Some(8)), ("t/b", Some(0), None)]), "room first");
        assert_eq!(
            verdict(90, &[("t/a", Some(0), Some(20)), ("t/b", Some(10), Some(0))]),
            "room first"
        );
    }

    #[test]
    fn a_prefix_over_its_quota_may_shrink_but_takes_no_new_key() {
        assert_eq!(verdict(150, &[("t/a", Some(9), None), ("t/b", Some(9), Some(1))]), "as it is");
        assert_eq!(verdict(150, &[("t/a", Some(9), None), ("t/b", Some(1), Some(2))]), "as it is");
        assert_eq!(verdict(150, &[("t/b", Some(1), Some(2))]), "refused");
        assert_eq!(verdict(150, &[("t/a", Some(9), None), ("t/b", None, Some(1))]), "refused");
        assert_eq!(verdict(150, &[("t/a", Some(90), None), ("t/b", None, Some(1))]), "room first");
    }
}
