//! The findings about members whose data differ: which keys differ, how to choose, and what was kept aside.

use etcd_cli::{printable, quote, shell_word};
use etcd_client_core::metrics::label;
use etcd_console::context;

use super::finding::Finding;
use super::key_differences::{KeyDifferences, Versions, content};
use super::survey::{Health, Member, Survey};

pub(super) const REJOIN: &str = "While the others serve: stop it, run `etcdutl member empty` there, and start it. For etcd, move its data away and give --initial-cluster-state=existing.";

/// The members have found the difference themselves. `stopped` names the voters that do not run.
pub(super) fn disputed(survey: &Survey, stopped: Option<String>) -> Finding {
    let message = "members have different keys, leases or users, and cannot tell which are right";
    let mut finding = with_keys(Finding::new("different-data", message), &survey.key_differences);
    let copies = survey.members.iter().filter(|member| member.is_copy());
    for name in copies.map(Member::name) {
        finding = finding.note(&format!(
            "{name} has copied its data from another member, so it is no evidence that they are right."
        ));
    }
    let is_waiting =
        |it: &&Member| matches!(survey.health(it), Health::Behind(_) | Health::Unreachable);
    for name in survey.members.iter().filter(is_waiting).map(Member::name) {
        finding = finding.note(&format!(
            "{name} was not compared. If the leader logs that it may have the better data, stop it, and copy its data directory now. Until then stop no other member: the quorum would need {name}, and replace its data."
        ));
    }
    if let Some(names) = stopped {
        finding = finding.note(&format!(
            "First start {names} with its own data. Once a majority agrees, the others get its data by themselves."
        ));
        finding = finding
            .note("Only if it is gone for good, remove it before you go on. Otherwise the next step costs the quorum:")
            .run("etcdctl member remove ID");
    }
    with_choice(finding, survey)
}

/// Only this command has found it, as between members of etcd.
pub(super) fn uncompared(survey: &Survey) -> Option<Finding> {
    survey.has_different_keys().then(|| {
        let hashes = survey.key_hashes.as_deref().unwrap_or_default();
        let message = if hashes.iter().any(|(_, hash)| *hash != hashes[0].1) {
            let hashes = hashes.iter().map(|(name, hash)| format!("{name} has {hash}"));
            format!("the hashes of the members' keys differ: {}", Vec::from_iter(hashes).join(", "))
        } else {
            "members have different revisions after the same entry".to_owned()
        };
        let finding = with_keys(Finding::new("different-keys", message), &survey.key_differences);
        with_choice(finding, survey)
            .note("A member that runs etcd must be removed and added again instead.")
    })
}

fn with_keys(mut finding: Finding, differences: &KeyDifferences) -> Finding {
    let KeyDifferences { names, keys, error } = differences;
    for (key, versions) in keys {
        finding = finding.note(&format!("{}: {}", quote(key), describe(names, versions)));
    }
    match error {
        Some(error) => finding.note(&format!("Not all keys were compared: {}", printable(error))),
        None if keys.is_empty() && !names.is_empty() => finding.note(&format!(
            "{} have the same keys and values. Their revisions, leases or users may differ.",
            names.join(", ")
        )),
        None => finding,
    }
}

/// Says which members have which version of a key. It shows no value, since the report may be passed on.
fn describe(names: &[String], versions: &Versions) -> String {
    let contents = Vec::from_iter(versions.iter().map(|it| content(it.as_ref())));
    let firsts = (0..versions.len()).filter(|at| !contents[..*at].contains(&contents[*at]));
    let groups = firsts.map(|first| {
        let holders = names.iter().zip(&contents).filter(|(_, it)| **it == contents[first]);
        let holders = Vec::from_iter(holders.map(|(name, _)| name.as_str())).join(", ");
        match &versions[first] {
            Some(kv) => {
                format!("{} bytes from revision {} on {holders}", kv.value.len(), kv.mod_revision)
            }
            None => format!("missing on {holders}"),
        }
    });
    Vec::from_iter(groups).join("; ")
}

fn with_choice(finding: Finding, survey: &Survey) -> Finding {
    if !survey.has_quorum {
        return finding.note("Get the quorum back before you choose. If you have moved a member's data away, give them back.");
    }
    let mut finding = finding.note("Save the data of each member, and choose one of them:");
    for member in survey.with_health(Health::Serving) {
        let urls = shell_word(member.record.client_urls.join(",").as_bytes());
        let file = shell_word(format!("{}.db", member.name()).as_bytes());
        // A context replaces the variable. Without one, the flag would conflict with it.
        finding =
            finding.run(match std::env::var_os(context::VARIABLE).filter(|it| !it.is_empty()) {
                Some(_) => format!("etcdctl --endpoints={urls} snapshot save {file}"),
                None => format!("ETCDCTL_ENDPOINTS={urls} etcdctl snapshot save {file}"),
            });
    }
    finding
        .note("If the chosen member does not lead, make it the leader, since the others will copy the leader:")
        .run("etcdctl move-leader CHOSEN_ID")
        .note("Then repair each member that has other data, one at a time.")
        .note(REJOIN)
}

/// The findings about the directories in which a member has kept its earlier data.
pub(super) fn kept(member: &Member) -> impl Iterator<Item = Finding> {
    let series = member.last.metrics.series("etcd_member_kept_data").filter(|(_, it)| *it > 0.0);
    series.filter_map(|(labels, _)| label(labels, "directory")).map(move |directory| {
        let predicate = format!("has kept its earlier data in {}", printable(directory));
        let cause = match directory {
            "member.damaged" => "They were damaged, or differed from the majority's. Check its disk. Until they are gone, it cannot recover again.",
            _ if directory.contains(".disputed-") => "They differed from another member's, and a snapshot has replaced them. The members may agree now only because they have copied the wrong data.",
            _ => "A snapshot has replaced them before they could be compared, as is usual during an upgrade. No difference was known.",
        };
        Finding::about(member, "kept-data", &predicate).note(cause).note(
            "If the cluster lacks keys or has older values, take them from there: see \"Data that were kept aside\" in the manual. Then delete that directory from its data directory.",
        )
    })
}
