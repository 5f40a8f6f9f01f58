//! The limits that are in force at this member, and their use.

use std::sync::Arc;

use arc_swap::ArcSwap;
use etcd_budget::{Budget, Rate, RateLimits};
use etcd_mvcc::Mvcc;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse, TenantLimits};
use etcd_raft::{ReplicatedFeature, UsedFeatures};
use parking_lot::Mutex;

use crate::tenants::account::Account;
use crate::tenants::record::in_force;
use crate::tenants::tracker::QuotaTracker;

/// A member that skipped these limits would accept puts that the others refuse.
const REPLICATED_LIMITS: ReplicatedFeature =
    ReplicatedFeature { name: "the limits of `etcdctl tenant apply`", protocol: 2 };

/// Joins the stored limits with the member's flags and its limits file, and hands the result to the budget.
#[derive(Debug)]
pub struct Tenants {
    mvcc: Mvcc,
    budget: Budget,
    tracker: ArcSwap<QuotaTracker>,
    /// Its lock orders the updates of the budget.
    local: Mutex<Local>,
    pub(crate) features: UsedFeatures,
}

#[derive(Debug, Default)]
struct Local {
    default_rate: Rate,
    file: TenantLimits,
}

impl Tenants {
    pub(crate) fn new(mvcc: Mvcc, budget: Budget) -> Tenants {
        let (tracker, local, features) = Default::default();
        Tenants { mvcc, budget, tracker, local, features }
    }

    pub(crate) fn publish(&self, tracker: &Arc<QuotaTracker>) {
        if !Arc::ptr_eq(&self.tracker.load(), tracker) {
            if tracker.stored.is_replicated {
                self.features.add(REPLICATED_LIMITS);
            }
            self.tracker.store(Arc::clone(tracker));
            self.enforce(&self.local.lock());
        }
    }

    /// Sets the rate of users without one of their own, and the member's limits file.
    pub fn configure(&self, default_rate: Rate, file: TenantLimits) {
        let mut local = self.local.lock();
        *local = Local { default_rate, file };
        self.enforce(&local);
    }

    /// Whether all limits are stored, so that no file counts.
    pub fn is_replicated(&self) -> bool {
        self.tracker.load().stored.is_replicated
    }

    /// Whether any prefix is counted.
    pub fn has_prefixes(&self) -> bool {
        !self.tracker.load().accounts.is_empty()
    }

    /// The limits that are in force.
    pub fn limits(&self) -> TenantLimits {
        self.limits_with(&self.local.lock())
    }

    /// The prefixes that are counted: those of the stored limits.
    pub fn usage(&self) -> Vec<(PrefixLimit, PrefixUse)> {
        let tracker = self.tracker.load();
        let usage = |account: &Account| (account.limit.clone(), usage(&tracker, account));
        tracker.accounts.values().map(usage).collect()
    }

    /// The use of the longest counted prefix of a key.
    pub fn usage_of(&self, key: &[u8]) -> Option<PrefixUse> {
        let tracker = self.tracker.load();
        tracker.accounts.matching(key).next().map(|account| usage(&tracker, account))
    }

    /// Takes what compactions have discarded out of the history's bytes. After one it walks the prefixes' keys in memory.
    pub fn recount_history(&self) {
        let tracker = self.tracker.load_full();
        tracker.accounts.values().for_each(|account| account.recount(|| self.mvcc.reader()));
    }

    fn limits_with(&self, local: &Local) -> TenantLimits {
        let stored = &self.tracker.load().stored;
        if stored.is_replicated { stored.clone() } else { in_force(stored, &local.file) }
    }

    fn enforce(&self, local: &Local) {
        let TenantLimits { prefixes, users, .. } = self.limits_with(local);
        let watchers = users.iter().filter(|user| user.max_watchers > 0);
        let watchers = watchers.map(|user| (user.name.clone(), user.max_watchers));
        self.budget.watchers().set_limits(watchers.collect());
        let users = users.into_iter().filter_map(|user| {
            let rates = user.rates?;
            Some((
                user.name,
                Rate { requests: rates.requests_per_second, bytes: rates.bytes_per_second },
            ))
        });
        let prefixes = prefixes.into_iter().filter_map(|limit| {
            let rate = Rate { requests: limit.requests_per_second, bytes: limit.bytes_per_second };
            Some((String::from_utf8(limit.prefix.into()).ok()?, rate))
        });
        self.budget.set_rates(RateLimits {
            default: local.default_rate,
            users: users.collect(),
            prefixes: prefixes.filter(|(_, rate)| *rate != Rate::default()).collect(),
        });
    }
}

/// History counts for the longest prefix alone, or one tenant would stop all others below a common prefix.
fn usage(tracker: &QuotaTracker, account: &Account) -> PrefixUse {
    let (prefix, (keys, bytes)) = (account.limit.prefix.clone(), account.live());
    let inside: i64 = tracker.accounts.children(&prefix).map(Account::history).sum();
    PrefixUse { prefix, keys, bytes, history_bytes: (account.history() - inside).max(0) }
}
