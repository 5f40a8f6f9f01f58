//! The findings about tenants: their rules, their limits files, and those that reach a limit or fill the store.

use std::collections::BTreeMap;

use etcd_cli::size;
use etcd_console::output::word;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse, TenantListResponse, TenantUser};

use super::finding::Finding;
use super::sample::now;
use super::survey::{Member, Survey};

const CHECKSUM: &str = "etcd_member_limits_file_checksum";
/// From this share of a limit on, it is reported.
const NEARLY_FULL: f64 = 0.9;
/// For how long a refusal is reported.
const RECENT_SECONDS: f64 = 600.0;
/// The most findings of one kind. There may be many thousands of tenants.
const MAX_FINDINGS: usize = 10;

/// `found` are the findings so far.
pub(super) fn check(survey: &Survey, found: &[Finding]) -> Vec<Finding> {
    let is_full = found.iter().any(|it| matches!(it.kind, "quota" | "no-space"));
    let tenants = &survey.tenants;
    let mut findings = Vec::new();
    if is_full {
        findings.extend(history(survey));
        findings.extend(tenants.users.iter().filter_map(|it| leases_fill_store(it, tenants)));
    }
    findings.extend(bounded(full_prefixes(tenants, now())));
    findings.extend(bounded(tenants.users.iter().filter_map(many_leases).collect()));
    findings.extend(old_rules(survey));
    match survey.members.iter().any(|it| it.last.is_set("etcd_member_limits_replicated")) {
        true => findings.extend(survey.members.iter().filter_map(ignored_file)),
        false => findings.extend(different_files(survey)),
    }
    findings
}

fn history(survey: &Survey) -> Vec<Finding> {
    let most = survey.tenants.max_history_bytes;
    let prefixes = survey.tenants.prefixes.iter();
    let over = prefixes.filter(|it| most > 0 && it.history_bytes.unsigned_abs() > most);
    over.map(|it| {
        let (prefix, history) = (word(&it.prefix), size(it.history_bytes.unsigned_abs()));
        let message = format!(
            "the prefix {prefix} has {history} of history, so it takes no puts while 90% of the quota are used"
        );
        Finding::new("prefix-history", message)
            .note("Compact. Then lower its bytes-per-second, or keep less history.")
            .run("etcdctl tenant list")
    })
    .collect()
}

fn leases_fill_store(user: &TenantUser, tenants: &TenantListResponse) -> Option<Finding> {
    let most = tenants.max_history_bytes;
    (most > 0 && user.lease_bytes > most).then(|| {
        let message = format!(
            "the leases of the user {} take {}, so it gets no more while 90% of the quota are used",
            word(&user.name),
            size(user.lease_bytes)
        );
        Finding::new("leases-fill-store", message)
            .note("Revoke the leases that it has leaked, and lower its max-leases.")
            .run("etcdctl tenant list")
    })
}

/// Keeps the first findings of one kind, and says how many more there are.
pub(super) fn bounded(mut findings: Vec<Finding>) -> Vec<Finding> {
    if findings.len() > MAX_FINDINGS {
        let rest = findings.split_off(MAX_FINDINGS - 1);
        let message = format!("the same holds for {} more", rest.len());
        findings.push(Finding::new(rest[0].kind, message).run("etcdctl tenant list"));
    }
    findings
}

/// Those that have refused a write come first.
fn full_prefixes(tenants: &TenantListResponse, now_seconds: f64) -> Vec<Finding> {
    let limits = tenants.limits.iter().flat_map(|it| &it.prefixes);
    let limits = BTreeMap::from_iter(limits.map(|it| (&it.prefix, it)));
    let mut used = Vec::from_iter(&tenants.prefixes);
    used.sort_by_key(|it| std::cmp::Reverse(it.last_refusal_seconds));
    let finding = |used: &PrefixUse| full_prefix(limits.get(&used.prefix)?, used, now_seconds);
    used.into_iter().filter_map(finding).collect()
}

fn full_prefix(limit: &PrefixLimit, used: &PrefixUse, now_seconds: f64) -> Option<Finding> {
    let mut facts = Vec::new();
    if is_nearly_full(used.keys.unsigned_abs(), limit.max_keys.unsigned_abs()) {
        facts.push(format!("holds {} of {} keys", used.keys, limit.max_keys));
    }
    let [bytes, max_bytes] = [used.bytes, limit.max_bytes].map(i64::unsigned_abs);
    if is_nearly_full(bytes, max_bytes) {
        facts.push(format!("holds {} of {}", size(bytes), size(max_bytes)));
    }
    let age_seconds = (now_seconds - used.last_refusal_seconds as f64).max(0.0);
    if age_seconds < RECENT_SECONDS {
        facts.push(format!("has refused a write {age_seconds:.0} s ago, because of its quota"));
    }
    (!facts.is_empty()).then(|| {
        let message = format!("the prefix {} {}", word(&used.prefix), facts.join(", and "));
        Finding::new("prefix-quota", message)
            .note("Delete keys of that prefix, or raise its max-keys or max-bytes:")
            .run("etcdctl tenant apply FILE")
    })
}

fn many_leases(user: &TenantUser) -> Option<Finding> {
    let TenantUser { name, leases, max_leases, .. } = user;
    is_nearly_full(*leases, *max_leases).then(|| {
        let message = format!("the user {} owns {leases} of {max_leases} leases", word(name));
        Finding::new("max-leases", message)
            .note("Revoke the leases that it has leaked, or raise its max-leases:")
            .run("etcdctl tenant apply FILE")
    })
}

/// A `max` of zero is no limit.
fn is_nearly_full(used: u64, max: u64) -> bool {
    max > 0 && used as f64 >= max as f64 * NEARLY_FULL
}

/// During a rolling upgrade, the finding about the members' versions says what to do first.
fn old_rules(survey: &Survey) -> Option<Finding> {
    let TenantListResponse { limits, users, prefixes, newest_rules, .. } = &survey.tenants;
    let limits = limits.as_ref()?;
    // A cluster that only has limits files has never run `tenant apply`, and need not begin to.
    let has_replicated_prefix = limits.is_replicated && !prefixes.is_empty();
    let has_tenants = has_replicated_prefix || users.iter().any(|user| user.is_tenant);
    let mut versions = survey.members.iter().filter_map(|member| member.last.version());
    let first = versions.next();
    let is_upgrading = versions.any(|version| Some(version) != first);
    (has_tenants && limits.rules < *newest_rules && !is_upgrading).then(|| {
        let message = "the tenants still have the rules of release 0.2.0: leases have no owner and no limit, and a full \
                       prefix takes no lock";
        Finding::new("tenant-rules", message)
            .note("Once all members are upgraded, apply the tenants' file again. After that, no member can go back to 0.2.0.")
            .run("etcdctl tenant apply FILE")
    })
}

fn ignored_file(member: &Member) -> Option<Finding> {
    member.last.is_set(CHECKSUM).then(|| {
        Finding::about(member, "limits-file-ignored", "ignores its limits file, since the cluster stores the limits")
            .note("Remove --limits-file, and change limits with `etcdctl tenant apply`. These are in force:")
            .run("etcdctl tenant list")
    })
}

fn different_files(survey: &Survey) -> Option<Finding> {
    let mut groups = BTreeMap::<u64, Vec<String>>::new();
    for member in &survey.members {
        if let Some(checksum) = member.last.metrics.total(CHECKSUM) {
            groups.entry(checksum as u64).or_default().push(member.name());
        }
    }
    let group = |(checksum, names): (&u64, &Vec<String>)| {
        format!("{}{}", names.join(", "), if *checksum == 0 { " without a file" } else { "" })
    };
    (groups.len() > 1).then(|| {
        let groups = Vec::from_iter(groups.iter().map(group)).join(" against ");
        Finding::new("limits-differ", format!("the members' limits files differ: {groups}"))
            .note("Each member takes its own rates, and each new leader sets its own quotas.")
            .note("Give all members the same file, or let the cluster store the right one:")
            .run("etcdctl tenant apply FILE")
    })
}
