//! Judges the pods' metrics before a recovery. procedures.sh gathers them, and runs this in a job, since no pod may run.

use etcd_cli::{Failure, ParsedArgs};
use etcd_client_core::metrics::Metrics;

use super::names::Names;
use super::peers::NO_DATA;
use super::rules::copies::{Data, PodCopy, losses, without_room};
use crate::Result;

/// The version of procedures.sh whose orders the pods follow. An earlier one would stop the members, and wait in vain.
const PROCEDURES: u64 = 3;

/// Prints the pods' revisions, and what a force would lose.
///
/// # Errors
/// The recovery must not go on.
pub fn compare(args: &ParsedArgs, print: fn(String) -> Result) -> Result {
    if args.uint("procedures") != PROCEDURES {
        return Err(refusal("use the procedures.sh of the image's release"));
    }
    let names = Names { statefulset: args.text("statefulset"), ..Names::default() };
    let copies = Vec::from_iter(args.arguments.iter().map(|text| parse(&names, text)));
    let forced = Some(args.text("force")).filter(|name| !name.is_empty());
    for PodCopy { name, data, .. } in &copies {
        if let Some(data) = data.filter(|data| data.revision > 0) {
            print(format!("{name} has revision {}\n", data.revision))?;
        }
    }
    let full = without_room(&copies);
    if !full.is_empty() {
        return Err(refusal(&format!(
            "no room for twice the data in {}: delete earlier replaced-N there, or run grow_volumes",
            full.join(" ")
        )));
    }
    let Some(forced) = forced.filter(|_| !args.is_true("accept-loss")) else { return Ok(()) };
    let losses = losses(&copies, &forced);
    if losses.is_empty() {
        return Ok(());
    }
    print(losses.join("\n") + "\n")?;
    Err(refusal(
        "recover from the best copy, fix the pods that cannot be compared, or add --accept-loss",
    ))
}

/// By these words, the shell tells a refusal from an image that lacks this command.
fn refusal(reason: &str) -> Failure {
    Failure::error(format!("changed nothing: {reason}"))
}

/// Reads a pod's name, `node_ready` with that condition of its node, `held_for` with a pod that is being forced, and
/// the lines from its metrics port. A semicolon separates them.
fn parse(names: &Names, text: &str) -> PodCopy {
    let lines = Vec::from_iter(text.split(';'));
    let metrics = Metrics(lines.join("\n"));
    let value = |name| metrics.total(name).map(|value| value as u64);
    let data = match value("etcd_raft_log_last_index") {
        Some(_) => Some(Data {
            log: metrics.completeness(),
            revision: value("etcd_debugging_mvcc_current_revision").unwrap_or(0),
            backup_revision: value("etcd_backup_newest_revision").unwrap_or(0),
            size_bytes: value("etcd_mvcc_db_total_size_in_use_in_bytes").unwrap_or(0),
            free_bytes: value("etcd_member_disk_free_bytes"),
        }),
        None => lines.contains(&NO_DATA.trim_end()).then(Data::default),
    };
    PodCopy {
        name: lines[0].to_owned(),
        is_replica: names.pod_named(lines[0]).is_some_and(|pod| pod.is_replica),
        is_on_dead_node: lines.contains(&"node_ready Unknown"),
        held_for: lines.iter().find_map(|line| line.strip_prefix("held_for ")).map(str::to_owned),
        data,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::names;

    #[test]
    fn only_a_member_and_an_empty_pod_show_their_data() {
        let revision = |text: &str| parse(&names(), text).data.map(|data| data.revision);
        let member = "etcd-0;node_ready True;etcd_raft_log_last_index 7;\
                      etcd_debugging_mvcc_current_revision 1.000000012e+09";
        assert_eq!(revision(member), Some(1_000_000_012));
        assert_eq!(revision(&format!("etcd-0;node_ready True;{}", NO_DATA.trim_end())), Some(0));
        assert_eq!(revision("etcd-0;node_ready True"), None);
        let silent = parse(&names(), "etcd-replica-1;node_ready Unknown;held_for etcd-2");
        assert!(silent.is_replica && silent.is_on_dead_node);
        assert_eq!(silent.held_for.as_deref(), Some("etcd-2"));
    }
}
