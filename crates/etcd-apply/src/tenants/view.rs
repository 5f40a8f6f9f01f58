//! The limits that are in force at this member, and their use.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use etcd_auth::Store;
use etcd_budget::{Budget, Rate, RateLimits};
use etcd_mvcc::Mvcc;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse, TenantLimits};
use etcd_raft::{ReplicatedFeature, UsedFeatures};
use parking_lot::Mutex;

use crate::tenants::account::Account;
use crate::tenants::lease_limit::max_leases;
use crate::tenants::record::in_force;
use crate::tenants::tracker::QuotaTracker;

/// A member that skipped these limits would accept puts that the others refuse.
const REPLICATED_LIMITS: ReplicatedFeature =
    ReplicatedFeature { name: "the limits of `etcdctl tenant apply`", protocol: 2 };
/// A member with the earlier rules would accept and refuse other commands than the others.
const RULES_1: ReplicatedFeature = ReplicatedFeature {
    name: "the owners of leases, the reserve of quotas and keyspaces",
    protocol: 3,
};

/// Joins the stored limits with the member's flags and its limits file, and hands the result to the budget.
#[derive(Debug)]
pub struct Tenants {
    mvcc: Mvcc,
    budget: Budget,
    tracker: ArcSwap<QuotaTracker>,
    /// Its lock orders the updates of the budget.
    local: Mutex<Local>,
    /// Held while the history is counted.
    recounting: Mutex<()>,
    on_upgrade: Mutex<Option<Callback>>,
    pub(crate) features: UsedFeatures,
}

struct Callback(Box<dyn FnOnce() + Send>);

impl fmt::Debug for Callback {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Callback")
    }
}

#[derive(Debug, Default)]
struct Local {
    default_rate: Rate,
    file: TenantLimits,
}

impl Tenants {
    pub(crate) fn new(mvcc: Mvcc, budget: Budget) -> Tenants {
        let (tracker, local, recounting, on_upgrade, features) = Default::default();
        Tenants { mvcc, budget, tracker, local, recounting, on_upgrade, features }
    }

    pub(crate) fn publish(&self, tracker: &Arc<QuotaTracker>) {
        if !Arc::ptr_eq(&self.tracker.load(), tracker) {
            if tracker.stored.is_replicated {
                self.features.add(REPLICATED_LIMITS);
            }
            if tracker.is_upgraded() {
                self.features.add(RULES_1);
                if let Some(Callback(call)) = self.on_upgrade.lock().take() {
                    call();
                }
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

    /// Whether the rules 1 are in force: leases have owners, and quotas have a reserve.
    pub fn is_upgraded(&self) -> bool {
        self.tracker.load().is_upgraded()
    }

    /// Calls `call` once the rules 1 are in force, before any client learns that. It must be set before the applier
    /// runs, and replaces an earlier one.
    pub fn when_upgraded(&self, call: impl FnOnce() + Send + 'static) {
        if self.is_upgraded() {
            call();
        } else {
            *self.on_upgrade.lock() = Some(Callback(Box::new(call)));
        }
    }

    /// The most leases that a user may own under the rules 1, where zero means no limit. `None` if it is no tenant.
    pub fn max_leases(&self, store: &Store, user: &str) -> Option<u64> {
        max_leases(&self.tracker.load().stored, store, user)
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
        let usage = |account: &Account| (account.limit.clone(), account.usage());
        tracker.accounts.values().map(usage).collect()
    }

    /// The use of the longest counted prefix of a key.
    pub fn usage_of(&self, key: &[u8]) -> Option<PrefixUse> {
        let tracker = self.tracker.load();
        tracker.accounts.matching(key).next().map(Account::usage)
    }

    /// The limits and the use of exactly this prefix, if it is counted.
    pub fn account_of(&self, prefix: &[u8]) -> Option<(PrefixLimit, PrefixUse)> {
        let tracker = self.tracker.load();
        tracker.accounts.get(prefix).map(|account| (account.limit.clone(), account.usage()))
    }

    /// Takes what compactions have discarded out of the history's bytes. After one, or after a change of the
    /// prefixes, it walks the prefixes' keys in memory.
    pub fn recount_history(&self) {
        let _recounting = self.recounting.lock();
        let accounts = &self.tracker.load_full().accounts;
        let compacted = self.mvcc.reader().compact_revision();
        for account in accounts.values().filter(|it| it.is_history_older_than(compacted)) {
            account.recount_history(accounts.children(&account.limit.prefix), &self.mvcc.reader());
        }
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
