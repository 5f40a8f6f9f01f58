//! Counts the rare states that the members have logged.

use std::fs;
use std::path::Path;

use anyhow::Result;
use clap::ValueEnum as _;

use super::counts::Counts;
use crate::member::READY_LINE;
use crate::torture::Rare;

const COMPACTION_BEGINS: &str = "compact tree index";
const COMPACTION_ENDS: &str = "finished scheduled compaction";
const INSTALL_BEGINS: &str = "applying snapshot";
const MEMBER_STARTS: &str = "starting an etcd server";

/// Reads all logs in the cluster's directory.
pub(super) fn count(cluster: &Path, counts: &mut Counts) -> Result<()> {
    for entry in fs::read_dir(cluster)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            count_lines(&String::from_utf8_lossy(&fs::read(path)?), counts);
        }
    }
    Ok(())
}

fn count_lines(log: &str, counts: &mut Counts) {
    for state in Rare::value_variants() {
        let Some(parts) = state.log_line() else { continue };
        let lines = log.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
        counts.reach(*state, lines.count() as u64);
    }
    log.split(MEMBER_STARTS).for_each(|process| count_installs(process, counts));
}

/// Counts what else one process of a member was doing when it began to install a Raft snapshot.
fn count_installs(log: &str, counts: &mut Counts) {
    let mut compactions = 0_u64;
    let mut is_serving = false;
    for line in log.lines() {
        if line.contains(READY_LINE) {
            is_serving = true;
        } else if line.contains(COMPACTION_BEGINS) {
            compactions += 1;
        } else if line.contains(COMPACTION_ENDS) {
            compactions = compactions.saturating_sub(1);
        } else if line.contains(INSTALL_BEGINS) {
            counts.reach(Rare::InstallWhileServing, is_serving.into());
            counts.reach(Rare::InstallDuringCompaction, (compactions > 0).into());
            compactions = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_state(state: Rare, lines: &[&str]) -> u64 {
        let mut counts = Counts::default();
        count_lines(&lines.join("\n"), &mut counts);
        counts.reached.get(&state).copied().unwrap_or(0)
    }

    #[test]
    fn an_install_meets_a_compaction_only_while_it_runs_in_the_same_process() {
        let count = |lines| count_state(Rare::InstallDuringCompaction, lines);
        assert_eq!(count(&[COMPACTION_BEGINS, INSTALL_BEGINS, INSTALL_BEGINS]), 1);
        assert_eq!(count(&[COMPACTION_BEGINS, COMPACTION_ENDS, INSTALL_BEGINS]), 0);
        assert_eq!(count(&[COMPACTION_BEGINS, MEMBER_STARTS, INSTALL_BEGINS]), 0);
    }

    #[test]
    fn an_install_meets_clients_only_once_its_process_serves() {
        let count = |lines| count_state(Rare::InstallWhileServing, lines);
        assert_eq!(count(&[MEMBER_STARTS, READY_LINE, INSTALL_BEGINS]), 1);
        assert_eq!(count(&[READY_LINE, MEMBER_STARTS, INSTALL_BEGINS]), 0);
    }
}
