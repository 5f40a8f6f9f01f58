//! Enforces the quotas of prefixes. They count live keys and values, which are the same on every member.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_budget::PrefixMap;
use etcd_mvcc::{KeyRange, Measure, Reader};
use etcd_proto::etcdserverpb::{PrefixLimit, PutRequest, TenantLimits};
use etcd_storage::{Batch, Storage};

use crate::tenants::account::{Account, range_of};
use crate::tenants::record::{self, LimitsCommand, load_limits};
use crate::{Error, Refusal};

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
                Some(known) => Account { limit: limit.clone(), counts: known.counts.clone() },
                None => Account::count(limit.clone(), reader)?,
            };
            Ok((limit.prefix.to_vec(), account))
        };
        let accounts = stored.prefixes.iter().map(account).collect::<Result<_, Error>>()?;
        Ok(Arc::new(QuotaTracker { stored, accounts }))
    }

    /// Whether a key has a limited prefix.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.accounts.matching(key).next().is_some()
    }

    /// Refuses puts that together grow a prefix beyond its quota.
    pub(crate) fn check(&self, reader: &Reader<'_>, puts: &[&PutRequest]) -> Result<(), Error> {
        let mut growth = BTreeMap::new();
        for put in puts.iter().filter(|put| !put.ignore_value && self.covers(&put.key)) {
            let old = measure_key(reader, &put.key)?;
            for account in self.accounts.matching(&put.key) {
                let (_, keys, bytes) =
                    growth.entry(&account.limit.prefix).or_insert((account, 0, 0));
                *keys += 1 - old.keys as i64;
                *bytes += (put.key.len() + put.value.len()) as i64 - old.bytes as i64;
            }
        }
        for (account, added_keys, added_bytes) in growth.into_values() {
            let (PrefixLimit { prefix, max_keys, max_bytes, .. }, live) =
                (&account.limit, account.live());
            for (name, max, used, added) in [
                ("max-keys", *max_keys, live.0, added_keys),
                ("max-bytes", *max_bytes, live.1, added_bytes),
            ] {
                if max > 0 && added > 0 && used + added > max {
                    let prefix = String::from_utf8_lossy(prefix);
                    let cause = format!("prefix {prefix:?} has {name} {max}");
                    return Err(Refusal::PrefixQuota(cause.into()).into());
                }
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
        self.accounts.matching(key).for_each(|account| account.replace(old, keys, bytes));
        Ok(())
    }

    /// Counts a delete that is about to be executed.
    pub(crate) fn delete(&self, reader: &Reader<'_>, range: &KeyRange) -> Result<(), Error> {
        let (start, end) = match range {
            KeyRange::One(key) => {
                for account in self.accounts.matching(key) {
                    account.replace(reader.measure(range.clone())?, 0, 0);
                }
                return Ok(());
            }
            KeyRange::From(start) => (start, None),
            KeyRange::Span(start, end) => (start, Some(end)),
        };
        for account in self.accounts.overlapping(start, end.map(|end| &end[..])) {
            if let Some(range) = range_of(&account.limit.prefix, start, end) {
                account.replace(reader.measure(range)?, 0, 0);
            }
        }
        Ok(())
    }
}

fn measure_key(reader: &Reader<'_>, key: &[u8]) -> Result<Measure, Error> {
    Ok(reader.measure(KeyRange::One(Bytes::copy_from_slice(key)))?)
}
