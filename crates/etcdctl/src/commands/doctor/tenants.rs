//! The findings about limits files, and about prefixes whose history fills the store.

use std::collections::BTreeMap;

use etcd_cli::size;

use super::finding::Finding;
use super::survey::{Member, Survey};
use crate::output::word;

const CHECKSUM: &str = "etcd_member_limits_file_checksum";

/// `found` are the findings so far.
pub(super) fn check(survey: &Survey, found: &[Finding]) -> Vec<Finding> {
    let is_full = found.iter().any(|it| matches!(it.kind, "quota" | "no-space"));
    let mut findings = if is_full { history(survey) } else { Vec::new() };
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
