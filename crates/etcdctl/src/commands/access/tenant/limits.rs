//! Brings the cluster's limits to those of a file, in one command.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_config::{LimitsFile, PrefixLimits, UserLimits};
use etcd_console::Result;
use etcd_console::output::word;
use etcd_proto::etcdserverpb::{
    PrefixLimit, TenantLimitRequest, TenantLimits, TenantListRequest, TenantListResponse,
    UserLimit, UserRates,
};
use tonic::Code;

use super::rights::Outcome;

/// Whether a file has a limit, or exempts a user.
pub(super) fn names_any(file: &LimitsFile) -> bool {
    let is_limited =
        |it: &UserLimits| it.has_rates() || it.max_watchers.is_some() || it.max_leases.is_some();
    file.users.values().any(is_limited)
        || file.prefixes.values().any(|it| *it != PrefixLimits::default())
}

/// A server without the service has no limits to compare with. It fails only when they are set.
pub(crate) async fn current(client: &Client) -> Result<TenantListResponse> {
    match client.timed().call(TenantListRequest::default()).await {
        Err(Error::Status(Code::Unimplemented, _)) => Ok(TenantListResponse::default()),
        list => Ok(list?),
    }
}

pub(super) fn explain(error: Error) -> String {
    match error {
        Error::Status(Code::Unimplemented, _) => {
            "the endpoint runs etcd, which has no tenants".to_owned()
        }
        error => error.to_string(),
    }
}

/// The limits by their names in the file, without those that are off.
pub(super) fn of_prefix(it: &PrefixLimit) -> Vec<(&'static str, u64)> {
    let all = [
        ("requests-per-second", it.requests_per_second),
        ("bytes-per-second", it.bytes_per_second),
        ("max-keys", it.max_keys.unsigned_abs()),
        ("max-bytes", it.max_bytes.unsigned_abs()),
    ];
    all.into_iter().filter(|(_, value)| *value > 0).collect()
}

/// A `max-leases` of zero is listed, since it replaces the default.
pub(super) fn of_user(it: &UserLimit) -> Vec<(&'static str, u64)> {
    let rates = it.rates.unwrap_or_default();
    let all = [
        ("requests-per-second", rates.requests_per_second),
        ("bytes-per-second", rates.bytes_per_second),
        ("max-watchers", it.max_watchers),
    ];
    let max_leases = it.max_leases.map(|most| ("max-leases", most));
    all.into_iter().filter(|(_, value)| *value > 0).chain(max_leases).collect()
}

pub(super) fn is_exempt(user: &UserLimit) -> bool {
    user.rates == Some(UserRates::default())
}

/// The entries that change.
#[derive(Default)]
pub(super) struct LimitPlan {
    /// The old and the new form of each entry that is sent.
    users: Vec<(UserLimit, UserLimit)>,
    prefixes: Vec<(PrefixLimit, PrefixLimit)>,
    /// Of the limits that the plan has read. The cluster refuses the plan once they have another.
    generation: u64,
    lines: Vec<String>,
    /// Whether a limit goes because the file lacks it.
    prunes: bool,
}

impl LimitPlan {
    /// A limit that the file leaves out stays, unless it `prunes`.
    pub(super) fn new(file: &LimitsFile, current: TenantLimits, prunes: bool) -> LimitPlan {
        let mut plan = LimitPlan { generation: current.generation, ..LimitPlan::default() };
        // The first change sends all that the file names, since other members may have other files.
        let is_first = !current.is_replicated && names_any(file);
        let users = BTreeMap::from_iter(current.users.into_iter().map(|it| (it.name.clone(), it)));
        for name in BTreeSet::from_iter(file.users.keys().chain(users.keys())) {
            let none = UserLimit { name: name.clone(), ..UserLimit::default() };
            let (old, entry) = (users.get(name).unwrap_or(&none), file.users.get(name));
            let new = with_user(if prunes { &none } else { old }, entry);
            plan.prunes |= new != with_user(old, entry);
            if new != *old || is_first && entry.is_some() && new != none {
                plan.change_user(old.clone(), new);
            }
        }
        let named =
            BTreeMap::from_iter(file.prefixes.iter().map(|(name, it)| (name.as_bytes(), it)));
        let prefixes = BTreeMap::from_iter(current.prefixes.iter().map(|it| (&it.prefix[..], it)));
        for prefix in BTreeSet::from_iter(named.keys().chain(prefixes.keys())) {
            let none = PrefixLimit { prefix: prefix.to_vec().into(), ..PrefixLimit::default() };
            let (old, entry) =
                (*prefixes.get(prefix).unwrap_or(&&none), named.get(prefix).copied());
            let new = with_prefix(if prunes { &none } else { old }, entry);
            plan.prunes |= new != with_prefix(old, entry);
            if new != *old || is_first && entry.is_some() && new != none {
                plan.change_prefix(old.clone(), new);
            }
        }
        if !current.is_replicated && !plan.is_empty() {
            let line = "cluster: store all limits, also those of --limits-file, and from now on ignore that flag";
            plan.lines.insert(0, line.to_owned());
        }
        plan
    }

    /// Removes the limits of a user, and those of the prefixes that are `its_own`. Those of limits files stay.
    pub(super) fn removal(
        current: TenantLimits,
        user: &str,
        its_own: impl Fn(&[u8]) -> bool,
    ) -> LimitPlan {
        let mut plan = LimitPlan { generation: current.generation, ..LimitPlan::default() };
        if !current.is_replicated {
            return plan;
        }
        if let Some(old) = current.users.into_iter().find(|it| it.name == user) {
            plan.change_user(old, UserLimit { name: user.to_owned(), ..UserLimit::default() });
        }
        for old in current.prefixes.into_iter().filter(|it| its_own(&it.prefix)) {
            let none = PrefixLimit { prefix: old.prefix.clone(), ..PrefixLimit::default() };
            plan.change_prefix(old, none);
        }
        plan
    }

    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty() && self.prefixes.is_empty()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.lines.iter().cloned()
    }

    pub(super) fn prunes(&self) -> bool {
        self.prunes
    }

    /// The new entries of the users that change.
    pub(super) fn users(&self) -> impl Iterator<Item = &UserLimit> {
        self.users.iter().filter(|(old, new)| old != new).map(|(_, new)| new)
    }

    /// The old and the new entries of the prefixes that change.
    pub(super) fn prefix_changes(&self) -> Vec<(PrefixLimit, PrefixLimit)> {
        self.prefixes.iter().filter(|(old, new)| old != new).cloned().collect()
    }

    pub(super) async fn execute(self, client: &Client) -> Result<Outcome, Error> {
        if self.is_empty() {
            return Ok(Outcome::Done);
        }
        let request = TenantLimitRequest {
            prefixes: self.prefixes.into_iter().map(|(_, new)| new).collect(),
            users: self.users.into_iter().map(|(_, new)| new).collect(),
            expected_generation: Some(self.generation),
        };
        match client.timed().call(request).await {
            Err(Error::Status(Code::Aborted, _)) => Ok(Outcome::Conflict),
            response => response.map(|_| Outcome::Done),
        }
    }

    fn change_user(&mut self, old: UserLimit, new: UserLimit) {
        let subject = format!("user {}", word(&old.name));
        self.compare(&subject, &of_user(&old), &of_user(&new));
        if is_exempt(&old) != is_exempt(&new) {
            let change = if is_exempt(&old) { "end the exemption" } else { "exempt" };
            self.lines.push(format!("{subject}: {change} from all rates"));
        }
        let has_one_rate =
            |it: UserRates| (it.requests_per_second == 0) != (it.bytes_per_second == 0);
        if old.rates.is_none() && new.rates.is_some_and(has_one_rate) {
            self.lines.push(format!("{subject}: replace both rates of the flags --max-user-*"));
        }
        self.users.push((old, new));
    }

    fn change_prefix(&mut self, old: PrefixLimit, new: PrefixLimit) {
        self.compare(&format!("prefix {}", word(&old.prefix)), &of_prefix(&old), &of_prefix(&new));
        self.prefixes.push((old, new));
    }

    fn compare(&mut self, subject: &str, old: &[(&str, u64)], new: &[(&str, u64)]) {
        let value = |all: &[(&str, u64)], name| all.iter().find(|it| it.0 == name).map(|it| it.1);
        for name in BTreeSet::from_iter(old.iter().chain(new).map(|it| it.0)) {
            self.lines.push(match (value(old, name), value(new, name)) {
                (None, Some(new)) => format!("{subject}: set {name} to {new}"),
                (Some(old), None) => format!("{subject}: remove {name} of {old}"),
                (Some(old), Some(new)) if old != new => {
                    format!("{subject}: change {name} from {old} to {new}")
                }
                _ => continue,
            });
        }
    }
}

fn with_user(old: &UserLimit, entry: Option<&UserLimits>) -> UserLimit {
    let Some(entry) = entry else { return old.clone() };
    let rates = old.rates.unwrap_or_default();
    let rates = entry.has_rates().then(|| UserRates {
        requests_per_second: entry.requests_per_second.unwrap_or(rates.requests_per_second),
        bytes_per_second: entry.bytes_per_second.unwrap_or(rates.bytes_per_second),
    });
    let max_watchers = entry.max_watchers.unwrap_or(old.max_watchers);
    // The removal of a user's last rate is no exemption.
    let exempts = [entry.requests_per_second, entry.bytes_per_second] == [Some(0); 2];
    let rates = rates.map_or(old.rates, |it| (exempts || it != UserRates::default()).then_some(it));
    let max_leases = entry.max_leases.or(old.max_leases);
    UserLimit { name: old.name.clone(), rates, max_watchers, max_leases }
}

fn with_prefix(old: &PrefixLimit, entry: Option<&PrefixLimits>) -> PrefixLimit {
    let Some(entry) = entry else { return old.clone() };
    let signed = |limit| i64::try_from(limit).unwrap_or(i64::MAX);
    PrefixLimit {
        prefix: old.prefix.clone(),
        max_keys: entry.max_keys.map_or(old.max_keys, signed),
        max_bytes: entry.max_bytes.map_or(old.max_bytes, signed),
        requests_per_second: entry.requests_per_second.unwrap_or(old.requests_per_second),
        bytes_per_second: entry.bytes_per_second.unwrap_or(old.bytes_per_second),
    }
}
