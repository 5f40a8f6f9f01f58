//! The stored limits, and the commands that change them. They are outside the running checksum.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_proto::etcdserverpb::{
    CommandAdditions, FileQuotas, LimitsChange, PrefixLimit, TenantLimits, UserLimit,
};
use etcd_storage::{Batch, Storage, Table};
use prost::Message;
use prost::encoding::decode_key;

use crate::{Error, Refusal};

/// The key of the limits in [`Table::Cluster`].
pub const LIMITS_KEY: &[u8] = b"prefixQuotas";
/// The lowest number of a field of [`CommandAdditions`].
const FIRST_ADDITION: u32 = 10_100;
/// Every member holds the limits in memory, and each change writes all of them.
const MAX_BYTES: usize = 1 << 20;

/// A command that changes the limits.
#[derive(Debug)]
pub enum LimitsCommand {
    /// Replaces the quotas by those of the leader's file, unless the limits are replicated.
    FromFile(FileQuotas),
    /// Changes the replicated limits, which begin as those of the files.
    Change(LimitsChange),
}

impl LimitsCommand {
    /// The command as it is proposed.
    pub fn encode(&self) -> Bytes {
        let mut command = CommandAdditions::default();
        match self {
            LimitsCommand::FromFile(it) => command.file_quotas = Some(it.clone()),
            LimitsCommand::Change(it) => command.limits_change = Some(it.clone()),
        }
        command.encode_to_vec().into()
    }

    pub(crate) fn decode(command: &[u8]) -> Option<LimitsCommand> {
        // Each command passes here, and its first field tells.
        if decode_key(&mut &*command).ok()?.0 < FIRST_ADDITION {
            return None;
        }
        let CommandAdditions { file_quotas, limits_change, .. } = Message::decode(command).ok()?;
        file_quotas.map(LimitsCommand::FromFile).or(limits_change.map(LimitsCommand::Change))
    }

    /// The limits after this command.
    pub(crate) fn execute(self, stored: &TenantLimits) -> Result<TenantLimits, Refusal> {
        let LimitsChange { request, files } = match self {
            LimitsCommand::FromFile(_) if stored.is_replicated => return Ok(stored.clone()),
            LimitsCommand::FromFile(file) => return Ok(of_file(file)),
            LimitsCommand::Change(change) => change,
        };
        let (request, files) = (request.unwrap_or_default(), files.unwrap_or_default());
        let before = if stored.is_replicated { stored.clone() } else { in_force(stored, &files) };
        let limits = merge(
            before.prefixes.into_iter().chain(request.prefixes),
            before.users.into_iter().chain(request.users),
        );
        match limits.encoded_len() <= MAX_BYTES {
            true => Ok(TenantLimits { is_replicated: true, ..limits }),
            false => Err(Refusal::TooManyLimits),
        }
    }
}

/// The stored limits. Until they are replicated, they have only the quotas of a file.
pub(crate) fn load_limits(storage: &Storage) -> Result<TenantLimits, Error> {
    let record = storage.get(Table::Cluster, LIMITS_KEY)?.unwrap_or_default();
    // The first field of the two forms has different wire types.
    let limits = TenantLimits::decode(&record[..]);
    let limits = limits.or_else(|_| FileQuotas::decode(&record[..]).map(of_file));
    limits.map_err(|error| Error::Damaged { table: "cluster", reason: error.to_string() })
}

/// Until the limits are replicated, the record has the form of a file's quotas.
pub(crate) fn save(limits: &TenantLimits, batch: &mut Batch) {
    let record = match limits.is_replicated {
        true => limits.encode_to_vec(),
        false => FileQuotas { quotas: limits.prefixes.clone() }.encode_to_vec(),
    };
    match record.is_empty() {
        true => batch.delete(Table::Cluster, LIMITS_KEY),
        false => batch.put(Table::Cluster, LIMITS_KEY, &record),
    }
}

fn of_file(file: FileQuotas) -> TenantLimits {
    TenantLimits { prefixes: file.quotas, ..TenantLimits::default() }
}

/// The stored quotas with the rest of a file, whose own quotas count only once a leader has proposed them.
pub(crate) fn in_force(stored: &TenantLimits, file: &TenantLimits) -> TenantLimits {
    let rates =
        file.prefixes.iter().map(|it| PrefixLimit { max_keys: 0, max_bytes: 0, ..it.clone() });
    let mut prefixes = BTreeMap::from_iter(rates.map(|it| (it.prefix.clone(), it)));
    for quota in &stored.prefixes {
        let limit = prefixes.entry(quota.prefix.clone()).or_insert_with(|| quota.clone());
        (limit.max_keys, limit.max_bytes) = (quota.max_keys, quota.max_bytes);
    }
    merge(prefixes.into_values(), file.users.iter().cloned())
}

/// Sorts entries. The last one of a name counts, and is dropped if it has no limit.
fn merge(
    prefixes: impl Iterator<Item = PrefixLimit>,
    users: impl Iterator<Item = UserLimit>,
) -> TenantLimits {
    let prefixes = BTreeMap::from_iter(prefixes.map(|it| (it.prefix.clone(), it))).into_values();
    let users = BTreeMap::from_iter(users.map(|it| (it.name.clone(), it))).into_values();
    let limits = |it: &PrefixLimit| {
        it.max_keys > 0 || it.max_bytes > 0 || it.requests_per_second > 0 || it.bytes_per_second > 0
    };
    TenantLimits {
        is_replicated: false,
        prefixes: prefixes.filter(limits).collect(),
        users: users.filter(|it| it.rates.is_some() || it.max_watchers > 0).collect(),
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::TenantLimitRequest;

    use super::*;

    fn limit(prefix: &str, max_keys: i64, requests_per_second: u64) -> PrefixLimit {
        let prefix = prefix.to_owned().into();
        PrefixLimit { prefix, max_keys, requests_per_second, ..PrefixLimit::default() }
    }

    fn change(prefixes: Vec<PrefixLimit>, files: Vec<PrefixLimit>) -> LimitsCommand {
        let request = Some(TenantLimitRequest { prefixes, users: Vec::new() });
        let files = Some(TenantLimits { prefixes: files, ..TenantLimits::default() });
        LimitsCommand::Change(LimitsChange { request, files })
    }

    fn run(command: LimitsCommand, stored: &TenantLimits) -> Result<TenantLimits, Refusal> {
        LimitsCommand::decode(&command.encode()).expect("a command").execute(stored)
    }

    #[test]
    fn only_the_first_change_takes_over_the_files_and_no_file_counts_after_it() {
        let file = |quotas| LimitsCommand::FromFile(FileQuotas { quotas });
        let stored = run(file(vec![limit("a", 5, 0)]), &TenantLimits::default()).unwrap();
        let files = vec![limit("a", 9, 70), limit("b", 0, 80)];
        let first = run(change(vec![limit("c", 1, 0)], files.clone()), &stored).unwrap();
        assert_eq!(first.prefixes, [limit("a", 5, 70), limit("b", 0, 80), limit("c", 1, 0)]);
        assert_eq!(run(file(Vec::new()), &first).unwrap(), first);
        let second = run(change(vec![limit("b", 0, 0)], files), &first).unwrap();
        assert_eq!(second.prefixes, [limit("a", 5, 70), limit("c", 1, 0)]);
        assert!(FileQuotas::decode(&second.encode_to_vec()[..]).is_err(), "the two forms differ");
    }

    #[test]
    fn the_limits_have_a_bound() {
        let long = |letter: &str| change(vec![limit(&letter.repeat(600_000), 1, 0)], Vec::new());
        let first = run(long("a"), &TenantLimits::default()).unwrap();
        assert_eq!(run(long("b"), &first), Err(Refusal::TooManyLimits));
    }
}
