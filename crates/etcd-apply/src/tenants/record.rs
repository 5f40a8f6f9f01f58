//! The stored limits, and the commands that change them. They are outside the running checksum.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_proto::etcdserverpb::{
    CommandAdditions, FileQuotas, LimitsChange, PrefixLimit, TenantLimits, TenantRules, UserLimit,
};
use etcd_storage::{Batch, Storage, Table};
use prost::{DecodeError, Message};

use crate::{Error, Refusal};

/// The key of the limits in [`Table::Cluster`].
pub const LIMITS_KEY: &[u8] = b"prefixQuotas";
/// The key of the rules and the generation in each of `RULES_TABLES`. It sorts after [`LIMITS_KEY`].
pub const RULES_KEY: &[u8] = b"tenantRules";
/// The rules are in force only if both tables have their row. Release 0.2.0 drops the first row when it restores a
/// snapshot, and the second when it restores an archive, so its clusters never have rules that they do not apply.
const RULES_TABLES: [Table; 2] = [Table::Meta, Table::Cluster];
/// The newest rules that this release can apply. `TenantLimits.rules` says what each number means.
pub const NEWEST_RULES: u32 = 1;
/// Every member holds the limits in memory, and each change writes all of them.
const MAX_BYTES: usize = 1 << 20;

/// A command that changes the limits.
#[derive(Debug)]
pub enum LimitsCommand {
    /// Replaces the quotas by those of the leader's file, unless the limits are replicated.
    FromFile(FileQuotas),
    /// Changes the replicated limits, which begin as those of the files.
    Change(LimitsChange),
    /// Puts newer rules in force. It may be proposed only if all members can apply them.
    Upgrade(TenantRules),
}

impl LimitsCommand {
    /// The command as it is proposed.
    pub fn encode(&self) -> Bytes {
        let mut command = CommandAdditions::default();
        match self {
            LimitsCommand::FromFile(it) => command.file_quotas = Some(it.clone()),
            LimitsCommand::Change(it) => command.limits_change = Some(it.clone()),
            LimitsCommand::Upgrade(it) => command.tenant_rules = Some(*it),
        }
        command.encode_to_vec().into()
    }

    pub(crate) fn of(additions: CommandAdditions) -> Option<LimitsCommand> {
        let from_file = additions.file_quotas.map(LimitsCommand::FromFile);
        let change = additions.limits_change.map(LimitsCommand::Change);
        from_file.or(change).or(additions.tenant_rules.map(LimitsCommand::Upgrade))
    }

    /// The limits after this command.
    pub(crate) fn execute(self, stored: &TenantLimits) -> Result<TenantLimits, Refusal> {
        let changed = match self {
            LimitsCommand::Upgrade(TenantRules { rules }) => {
                return Ok(TenantLimits { rules: rules.max(stored.rules), ..stored.clone() });
            }
            LimitsCommand::FromFile(_) if stored.is_replicated => return Ok(stored.clone()),
            LimitsCommand::FromFile(file) => of_file(file),
            LimitsCommand::Change(change) => after_change(stored, change)?,
        };
        let generation = if is_upgraded(stored) { stored.generation + 1 } else { 0 };
        Ok(TenantLimits { rules: stored.rules, generation, ..changed })
    }
}

/// Whether the rules 1 are in force. Until then a member must decide and store exactly what release 0.2.0 does.
pub(crate) fn is_upgraded(limits: &TenantLimits) -> bool {
    limits.rules >= 1
}

fn after_change(stored: &TenantLimits, change: LimitsChange) -> Result<TenantLimits, Refusal> {
    let mut request = change.request.unwrap_or_default();
    if !is_upgraded(stored) {
        request.users.iter_mut().for_each(|user| user.max_leases = None);
    } else if request.expected_generation.is_some_and(|read| read != stored.generation) {
        return Err(Refusal::LimitsChanged);
    }
    let before = match stored.is_replicated {
        true => stored.clone(),
        false => in_force(stored, &change.files.unwrap_or_default()),
    };
    let limits = merge(
        before.prefixes.into_iter().chain(request.prefixes),
        before.users.into_iter().chain(request.users),
    );
    match limits.encoded_len() <= MAX_BYTES {
        true => Ok(TenantLimits { is_replicated: true, ..limits }),
        false => Err(Refusal::TooManyLimits),
    }
}

/// The stored limits. Until they are replicated, they have only the quotas of a file.
///
/// # Errors
/// The storage cannot be read, or a row is damaged.
pub fn load_limits(storage: &Storage) -> Result<TenantLimits, Error> {
    let damaged =
        |error: DecodeError| Error::Damaged { table: "cluster", reason: error.to_string() };
    let record = storage.get(Table::Cluster, LIMITS_KEY)?.unwrap_or_default();
    // The first field of the two forms has different wire types.
    let limits = TenantLimits::decode(&record[..]);
    let limits = limits.or_else(|_| FileQuotas::decode(&record[..]).map(of_file));
    let mut limits = limits.map_err(damaged)?;
    let [first, second] = RULES_TABLES.map(|table| storage.get(table, RULES_KEY));
    match first?.and(second?) {
        Some(row) => limits.merge(&row[..]).map_err(damaged)?,
        // Release 0.2.0 may have restored the record, and does not read this field.
        None => limits.users.iter_mut().for_each(|user| user.max_leases = None),
    }
    Ok(limits)
}

/// Until the limits are replicated, the record has the form of a file's quotas.
pub(crate) fn save(limits: &TenantLimits, batch: &mut Batch) {
    if is_upgraded(limits) {
        let TenantLimits { rules, generation, .. } = *limits;
        let row = TenantLimits { rules, generation, ..TenantLimits::default() }.encode_to_vec();
        for table in RULES_TABLES {
            batch.put(table, RULES_KEY, &row);
        }
    }
    let record = match limits.is_replicated {
        true => TenantLimits { rules: 0, generation: 0, ..limits.clone() }.encode_to_vec(),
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
    let merged = merge(prefixes.into_values(), file.users.iter().cloned());
    TenantLimits { rules: stored.rules, generation: stored.generation, ..merged }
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
    let binds_user =
        |it: &UserLimit| it.rates.is_some() || it.max_watchers > 0 || it.max_leases.is_some();
    TenantLimits {
        prefixes: prefixes.filter(limits).collect(),
        users: users.filter(binds_user).collect(),
        ..TenantLimits::default()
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
        let request = Some(TenantLimitRequest { prefixes, ..TenantLimitRequest::default() });
        let files = Some(TenantLimits { prefixes: files, ..TenantLimits::default() });
        LimitsCommand::Change(LimitsChange { request, files })
    }

    fn run(command: LimitsCommand, stored: &TenantLimits) -> Result<TenantLimits, Refusal> {
        let additions = CommandAdditions::decode(command.encode()).expect("a message");
        LimitsCommand::of(additions).expect("a command").execute(stored)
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

    fn upgraded(stored: &TenantLimits) -> TenantLimits {
        run(LimitsCommand::Upgrade(TenantRules { rules: NEWEST_RULES }), stored).unwrap()
    }

    fn guarded(generation: u64, max_leases: u64) -> LimitsCommand {
        let user =
            UserLimit { name: "ann".into(), max_leases: Some(max_leases), ..UserLimit::default() };
        let request = TenantLimitRequest {
            prefixes: vec![limit("a", 1, 0)],
            users: vec![user],
            expected_generation: Some(generation),
        };
        LimitsCommand::Change(LimitsChange { request: Some(request), files: None })
    }

    #[test]
    fn of_two_changes_that_have_read_the_same_limits_the_second_is_refused() {
        let read = upgraded(&TenantLimits::default());
        let first = run(guarded(read.generation, 5), &read).unwrap();
        assert_eq!(run(guarded(read.generation, 6), &first), Err(Refusal::LimitsChanged));
        assert_eq!(upgraded(&first), first);
        let second = run(guarded(first.generation, 6), &first).unwrap();
        assert_eq!(second.users[0].max_leases, Some(6));
        assert_eq!(run(change(Vec::new(), Vec::new()), &second).unwrap().generation, 3);
    }

    #[test]
    fn before_the_upgrade_a_change_stores_what_release_0_2_0_does() {
        let stored = run(guarded(7, 5), &TenantLimits::default()).unwrap();
        assert_eq!(stored.encode_to_vec(), b"\x08\x01\x12\x05\x0a\x01a\x10\x01");
    }

    #[test]
    fn the_upgrade_leaves_the_files_in_force_and_outlasts_their_changes() {
        let file = FileQuotas { quotas: vec![limit("a", 5, 0)] };
        let stored =
            run(LimitsCommand::FromFile(file), &upgraded(&TenantLimits::default())).unwrap();
        assert!(is_upgraded(&stored) && !stored.is_replicated);
        assert_eq!(in_force(&stored, &TenantLimits::default()), stored);
    }

    #[test]
    fn the_limits_have_a_bound() {
        let long = |letter: &str| change(vec![limit(&letter.repeat(600_000), 1, 0)], Vec::new());
        let first = run(long("a"), &TenantLimits::default()).unwrap();
        assert_eq!(run(long("b"), &first), Err(Refusal::TooManyLimits));
    }
}
