//! Reads the JSON lines of a member's log.

use etcd_tests::Member;
use etcd_tests::wait::eventually;
use serde_json::Value;

/// The lines that contain all of `parts`.
pub(crate) fn lines(member: &Member, parts: &[&str]) -> Vec<Value> {
    let lines = member.process().lines();
    let lines = lines.iter().filter(|line| parts.iter().all(|part| line.contains(part)));
    lines.map(|line| serde_json::from_str(line).expect("a JSON line")).collect()
}

/// Waits for a line that contains all of `parts`, and returns the last one.
#[track_caller]
pub(crate) fn wait_for(member: &Member, parts: &[&str]) -> Value {
    eventually(&format!("{parts:?} in {}", member.name), || lines(member, parts).pop())
}

/// A member's id, as the log has it.
pub(crate) fn id(member: &Member) -> String {
    format!("{:x}", member.id())
}
