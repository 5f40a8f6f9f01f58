//! Enforces the quotas of prefixes. They count live keys and values, which are the same on every member.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_budget::PrefixMap;
use etcd_input::quote;
use etcd_mvcc::{KeyRange, Measure, Reader};
use etcd_proto::etcdserverpb::{PrefixLimit, PutRequest, TenantLimits};
use etcd_storage::{Batch, Storage};

use crate::tenants::account::{Account, range_of};
use crate::tenants::record::{self, LimitsCommand, is_upgraded, load_limits};
use crate::tenants::reserve::Reserve;
use crate::{Error, Refusal};

const MICROS_PER_SECOND: i64 = 1_000_000;

/// The stored limits, and an account for each of their prefixes. The accounts are counted when they are loaded.
#[derive(Debug, Default)]
pub(crate) struct QuotaTracker {
    pub(crate) stored: TenantLimits,
    pub(crate) accounts: PrefixMap<Account>,
}

impl QuotaTracker {
    pub(crate) fn load(storage: &Storage, reader: &Reader<'_>) -> Result<Arc<QuotaTracker>, Error> {
        QuotaTracker::default().with(load_limits(storage)?, reader)
    }

    /// Stores the limits after a command, and returns their tracker.
    pub(crate) fn execute(
        &self,
        command: LimitsCommand,
        reader: &Reader<'_>,
        batch: &mut Batch,
    ) -> Result<Arc<QuotaTracker>, Error> {
        let limits = command.execute(&self.stored)?;
        record::save(&limits, batch);
        self.with(limits, reader)
    }

    fn with(&self, stored: TenantLimits, reader: &Reader<'_>) -> Result<Arc<QuotaTracker>, Error> {
        let account = |limit: &PrefixLimit| {
            let account = match self.accounts.get(&limit.prefix) {
                Some(known) => known.with_limit(limit.clone()),
                None => Account::count(limit.clone(), reader)?,
            };
            Ok((limit.prefix.to_vec(), account))
        };
        let accounts = stored.prefixes.iter().map(account).collect::<Result<_, Error>>()?;
        let next = QuotaTracker { stored, accounts };
        for (one, other) in [(self, &next), (&next, self)] {
            let changed = one.accounts.values().filter(|it| !other.has(it));
            // The history of an added or a removed prefix leaves or joins that of the prefix around it.
            changed.filter_map(|it| next.around(it)).for_each(Account::invalidate_history);
        }
        for added in next.accounts.values().filter(|it| !self.has(it)) {
            added.recount_history(next.accounts.children(&added.limit.prefix), reader);
        }
        Ok(Arc::new(next))
    }

    fn has(&self, account: &Account) -> bool {
        self.accounts.get(&account.limit.prefix).is_some()
    }

    /// The account of the longest other prefix that the prefix of an account has.
    fn around(&self, inner: &Account) -> Option<&Account> {
        let prefix = &inner.limit.prefix;
        self.accounts.matching(prefix).find(|it| it.limit.prefix.len() < prefix.len())
    }

    /// Whether the rules 1 are in force.
    pub(crate) fn is_upgraded(&self) -> bool {
        is_upgraded(&self.stored)
    }

    /// Whether a key has a limited prefix.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.accounts.matching(key).next().is_some()
    }

    /// Refuses puts that together grow a prefix beyond its quota and the reserve that they may use. `time_micros` is
    /// the Unix time of their entry.
    pub(crate) fn check(
        &self,
        reader: &Reader<'_>,
        puts: &[&PutRequest],
        time_micros: i64,
    ) -> Result<(), Error> {
        let mut growths = BTreeMap::new();
        for put in puts.iter().filter(|put| !put.ignore_value && self.covers(&put.key)) {
            let old = measure_key(reader, &put.key)?;
            let reserve = match old.keys {
                _ if !self.is_upgraded() => Reserve::None,
                0 => Reserve::of_new_key(put),
                _ => Reserve::Update,
            };
            for account in self.accounts.matching(&put.key) {
                let none = Growth { account, keys: 0, bytes: 0, reserve };
                let growth = growths.entry(&account.limit.prefix).or_insert(none);
                growth.keys += 1 - old.keys as i64;
                growth.bytes += (put.key.len() + put.value.len()) as i64 - old.bytes as i64;
                growth.reserve = growth.reserve.min(reserve);
            }
        }
        for (prefix, growth) in growths {
            if let Some((name, max)) = growth.exceeded() {
                growth.account.note_refusal(time_micros / MICROS_PER_SECOND);
                let cause = format!("prefix {} has {name} {max}", quote(prefix));
                return Err(Refusal::PrefixQuota(cause.into()).into());
            }
        }
        Ok(())
    }

    /// Counts a put that is about to be executed. Without a value it keeps the old one.
    pub(crate) fn put(
        &self,
        reader: &Reader<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        let old = measure_key(reader, key)?;
        let (keys, bytes) =
            value.map_or((old.keys, old.bytes), |value| (1, (key.len() + value.len()) as u64));
        self.replace(key, old, keys, bytes);
        Ok(())
    }

    /// Counts that `keys`, which are one or none, take the place of the `old` state of a key.
    fn replace(&self, key: &[u8], old: Measure, keys: u64, bytes: u64) {
        let mut accounts = self.accounts.matching(key).peekable();
        if let Some(longest) = accounts.peek() {
            longest.add_history(old.record_bytes as i64);
        }
        accounts.for_each(|account| account.replace(old, keys, bytes));
    }

    /// Counts a delete that is about to be executed.
    pub(crate) fn delete(&self, reader: &Reader<'_>, range: &KeyRange) -> Result<(), Error> {
        let (start, end) = match range {
            KeyRange::One(key) => {
                if self.covers(key) {
                    self.replace(key, reader.measure(range.clone())?, 0, 0);
                }
                return Ok(());
            }
            KeyRange::From(start) => (start, None),
            KeyRange::Span(start, end) => (start, Some(end)),
        };
        for account in self.accounts.overlapping(start, end.map(|end| &end[..])) {
            if let Some(range) = range_of(&account.limit.prefix, start, end) {
                let old = reader.measure(range)?;
                account.replace(old, 0, 0);
                account.add_history(old.record_bytes as i64);
                // The prefix around it has measured these keys too.
                if let Some(outer) = self.around(account) {
                    outer.add_history(-(old.record_bytes as i64));
                }
            }
        }
        Ok(())
    }
}

/// What the puts of one command add to a prefix.
struct Growth<'a> {
    account: &'a Account,
    keys: i64,
    bytes: i64,
    reserve: Reserve,
}

impl Growth<'_> {
    /// The name and the value of a limit that it exceeds.
    fn exceeded(&self) -> Option<(&'static str, i64)> {
        let limit = &self.account.limit;
        let (live_keys, live_bytes) = self.account.live();
        let exceeds = |max: i64, reserve: i64, live: i64, added: i64| {
            max > 0 && added > 0 && live + added > max.saturating_add(reserve)
        };
        if exceeds(limit.max_keys, self.reserve.keys(limit), live_keys, self.keys) {
            return Some(("max-keys", limit.max_keys));
        }
        exceeds(limit.max_bytes, self.reserve.bytes(limit), live_bytes, self.bytes)
            .then_some(("max-bytes", limit.max_bytes))
    }
}

fn measure_key(reader: &Reader<'_>, key: &[u8]) -> Result<Measure, Error> {
    Ok(reader.measure(KeyRange::One(Bytes::copy_from_slice(key)))?)
}
