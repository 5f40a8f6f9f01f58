//! Adds to the finding on the quota what fills the store.

use etcd_history::usage::{Usage, describe};

use super::finding::Finding;
use super::survey::Survey;
use super::upkeep::needs_room;

/// With two levels, Kubernetes' prefixes are its resources.
const DEPTH: usize = 2;

/// The finding stays as it is if the server cannot sum its keys, or if this user may not read them all.
pub(super) async fn explain(survey: &Survey, findings: &mut [Finding]) {
    if !needs_room(survey) {
        return;
    }
    let full = findings.iter_mut().find(|it| matches!(it.kind, "quota" | "no-space"));
    let Some((finding, voter)) = full.zip(survey.voter.as_ref()) else { return };
    let Ok(usage) = Usage::ask(voter, &Usage::request(b"", DEPTH)).await else { return };
    let prefix = usage.biggest_prefixes(1).pop().filter(|it| !it.name.is_empty());
    let prefix = prefix.map(|it| format!("# The biggest prefix is {}.", describe(&it)));
    let key = usage.heaviest_keys.first();
    let key =
        key.map(|it| format!("# The heaviest key is {}. `etcdctl du` shows more.", describe(it)));
    finding.advice.splice(..0, prefix.into_iter().chain(key));
}
