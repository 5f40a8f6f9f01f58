//! What `kube undo` is to write.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_cli::{Failure, print_error};
use etcd_console::Result;
use etcd_console::output::{escape, word};
use etcd_kube::{Place, Resource, Stored};
use etcd_proto::historypb::ChangesResponse;

use crate::past::reader::{PastReader, Values};
use crate::undo::kubernetes::Findings;
use crate::undo::plan::{compacted, overtaken};
use crate::undo::step::Step;

#[derive(Default)]
pub(super) struct Plan {
    /// In key order.
    pub(super) steps: Vec<Step>,
    /// The revision that has the earlier values.
    pub(super) revision: i64,
    pub(super) findings: Findings,
    pub(super) needs_stopped_controllers: bool,
}

impl Plan {
    /// Leaves out the objects whose namespace is gone or terminating, and does not come back with them.
    pub(super) async fn leave_out_homeless(&mut self, reader: &PastReader, prefix: &str) -> Result {
        let namespace = |step: &Step| Some(Place::below(prefix, &step.key)?.namespace?.to_owned());
        let key = |name: &String| Bytes::from(Resource::namespaces().key(prefix, None, name));
        let mut names = BTreeSet::from_iter(self.steps.iter().filter_map(namespace));
        names.retain(|name| self.steps.binary_search_by(|step| step.key.cmp(&key(name))).is_err());
        let found = reader
            .values(names.iter().map(key).collect(), reader.current)
            .await?
            .ok_or_else(overtaken)?;
        names.retain(|name| found.get(&key(name)).is_none_or(|kv| is_terminating(&kv.value)));
        self.steps.retain(|step| namespace(step).is_none_or(|name| !names.contains(&name)));
        for name in names.iter().map(word) {
            print_error(&format!(
                "The namespace {name} is deleted, so its objects are left out. First run `etcdctl kube undo namespace/{name}`.\n"
            ));
        }
        match self.steps.is_empty() && !names.is_empty() {
            true => Err(Failure::error("nothing was written: the namespace is deleted")),
            false => Ok(()),
        }
    }
}

/// Whether a value is an object that is marked for deletion.
pub(super) fn is_terminating(value: &[u8]) -> bool {
    Stored::of(value).is_some_and(|it| it.is_terminating())
}

/// The values of some keys at a revision, and now.
pub(super) async fn then_and_now(
    reader: &PastReader,
    keys: BTreeSet<Bytes>,
    revision: i64,
) -> Result<[Values; 2]> {
    reader.check_revision(revision)?;
    let mut then =
        reader.values(keys.clone(), revision).await?.ok_or_else(|| compacted(revision))?;
    reader.recover_lost(&mut then, revision).await;
    Ok([then, reader.values(keys, reader.current).await?.ok_or_else(overtaken)?])
}

/// Fails for a page of unknown revisions, which may have changed any object.
pub(super) fn check_gap(page: &ChangesResponse) -> Result {
    page.gap.as_ref().map_or(Ok(()), |gap| {
        Err(Failure::error(format!(
            "revision {} is {}",
            gap.first_revision,
            escape(gap.reason.as_bytes())
        )))
    })
}
