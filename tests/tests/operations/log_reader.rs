//! Reads the JSON lines of a member's log.

use etcd_tests::Member;
use etcd_tests::cluster::eventually;
use serde_json::Value;
use std::time::Duration;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// The lines that contain all of `parts`.
pub(crate) fn lines(member: &Member, parts: &[&str]) -> Vec<Value> {
    let lines = member.process().lines();
    let lines = lines.iter().filter(|line| parts.iter().all(|part| line.contains(part)));
    lines.map(|line| serde_json::from_str(line).expect("a JSON line")).collect()
}

/// Waits for a line that contains all of `parts`, and returns the last one.
#[track_caller]
pub(crate) fn wait_for(member: &Member, parts: &[&str]) -> Value {
    eventually(TIMEOUT, &format!("{parts:?} in {}", member.name), || lines(member, parts).pop())
}

/// A member's id, as the log has it.
pub(crate) fn id(member: &Member) -> String {
    format!("{:x}", eventually(TIMEOUT, "an id", || member.role().ok()).0)
}
