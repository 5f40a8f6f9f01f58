//! Tells from its keys whether a state can have followed the end of a timeline.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;

use etcd_mvcc::{KeyRange, Revision};
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::{Storage, Table};
use futures_util::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tokio::task::spawn_blocking;

use crate::read::damage::Damage;
use crate::read::scan::{Filter, after, objects_from, scan};
use crate::{Archive, Error, Timeline, TimelineId};

/// The changes that are compared. Only the archived values from the oldest of them on are fetched.
const SAMPLED_CHANGES: usize = 1024;

/// Whether the state had keys at the timeline's last restorable revision that the timeline lacks, or has with another
/// value. It compares the keys that were changed last before that revision.
pub(crate) async fn is_contradicted(
    archive: &Archive,
    id: TimelineId,
    storage: &Storage,
) -> Result<bool, Error> {
    let timeline = Timeline::load(archive, id, &Damage::new()).await?;
    let Some(span) = timeline.spans.last() else { return Ok(false) };
    let last = span.end.revision;
    let storage = storage.clone();
    let Sample { hasher, keys } = spawn_blocking(move || Sample::take(&storage, last)).await??;
    let Some(main) = keys.values().map(|it| it.revision).min() else { return Ok(false) };
    let from = Revision { main, sub: 0 };
    let filter = Filter { range: KeyRange::From("".into()), from, last, keys_only: false };
    let parts = span.manifest.parts().filter(|_| main <= span.start.revision).collect();
    let changes = timeline.catalog.changes_after(span.manifest.sequence);
    let changes = objects_from(archive, &changes, main).await?;
    // Changes that the base has already must not replace its later ones.
    let after_base = Filter { from: from.max(after(span.start.revision)), ..filter.clone() };
    let mut blocks =
        scan(archive, parts, None, filter).chain(scan(archive, changes, None, after_base));
    let mut agreements = HashMap::new();
    while let Some(block) = blocks.try_next().await? {
        for (record, kv) in block.changes {
            let key = hasher.hash_one(&kv.key);
            if let Some(own) = keys.get(&key) {
                let is_same = own.create_revision == kv.create_revision
                    && own.hash.is_none_or(|it| it == hasher.hash_one(&kv));
                agreements.insert(key, is_same && !record.is_delete);
            }
        }
    }
    Ok(keys.keys().any(|key| agreements.get(key) != Some(&true)))
}

/// Some keys that existed at a revision. It has only their hashes, which bounds its size.
struct Sample {
    hasher: RandomState,
    keys: HashMap<u64, SampledKey>,
}

struct SampledKey {
    /// The key's last change up to the sample's revision is at this one or later.
    revision: i64,
    /// Zero for a deletion.
    create_revision: i64,
    /// Of that change; `None` if a compaction has removed it.
    hash: Option<u64>,
}

impl Sample {
    /// Reads all revisions up to `last`. If a compaction has left no key of them, it reads on, since a later change
    /// still says when its key was created. Blocks.
    fn take(storage: &Storage, last: i64) -> Result<Sample, Error> {
        let hasher = RandomState::new();
        let mut changes = VecDeque::<(u64, SampledKey)>::new();
        let mut later = HashMap::new();
        let mut keys = None;
        storage.scan(Table::Key, &[]..&[], |row, value| {
            let revision = row.first_chunk().map_or(0, |it| i64::from_be_bytes(*it));
            let kv =
                KeyValue { mod_revision: revision, ..KeyValue::decode(value).unwrap_or_default() };
            let key = hasher.hash_one(&kv.key);
            let create_revision = kv.create_revision;
            if revision <= last {
                changes.drain(..changes.len().saturating_sub(SAMPLED_CHANGES - 1));
                let hash = Some(hasher.hash_one(&kv));
                changes.push_back((key, SampledKey { revision, create_revision, hash }));
            } else if !keys.get_or_insert_with(|| live_keys(&mut changes)).is_empty()
                || later.len() == SAMPLED_CHANGES
            {
                return ControlFlow::Break(());
            } else if (1..=last).contains(&create_revision) {
                later.insert(
                    key,
                    SampledKey { revision: create_revision, create_revision, hash: None },
                );
            }
            ControlFlow::Continue(())
        })?;
        let mut keys = keys.unwrap_or_else(|| live_keys(&mut changes));
        keys.extend(later);
        Ok(Sample { hasher, keys })
    }
}

/// The last change of each key, unless that is a deletion: a base need not have those.
fn live_keys(changes: &mut VecDeque<(u64, SampledKey)>) -> HashMap<u64, SampledKey> {
    let mut keys = HashMap::from_iter(changes.drain(..));
    keys.retain(|_, it| it.create_revision != 0);
    keys
}
