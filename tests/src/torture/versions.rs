//! The event log by key, which tells the value of a key at a revision without a replay.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use super::event_log::{EventLog, FIRST_REVISION};

/// All versions of the keys in the current epoch.
#[derive(Default)]
pub(super) struct Versions {
    /// The versions of each key in order, with the revision from which each holds.
    keys: BTreeMap<Bytes, Vec<(i64, KeyValue)>>,
    epoch: usize,
    /// The last revision that was added, if there is one.
    last: Option<i64>,
}

impl Versions {
    /// Adds what is new in the log. Returns the last revision that it can tell of, unless the log does not know the
    /// state with which its epoch has begun.
    pub(super) fn catch_up(&mut self, log: &EventLog) -> Option<i64> {
        if self.epoch != log.epoch() {
            let (bump, _) = log.iter().filter(|(_, revision)| revision.events.is_empty()).last()?;
            let restored = log.state_at(bump)?.into_iter();
            let keys = restored.map(|(key, kv)| (key, vec![(bump, kv)])).collect();
            *self = Versions { keys, epoch: log.epoch(), last: Some(bump) };
        }
        let last = self.last.get_or_insert(FIRST_REVISION - 1);
        while let Some(revision) = log.get(*last + 1) {
            *last += 1;
            for event in &revision.events {
                self.keys.entry(event.key.clone()).or_default().push((*last, event.clone()));
            }
        }
        Some(*last)
    }

    /// A key as a read at `revision` finds it.
    pub(super) fn get(&self, key: &[u8], revision: i64) -> Option<&KeyValue> {
        live_at(self.keys.get(key)?, revision)
    }

    /// The keys with a prefix, as a read at `revision` finds them.
    pub(super) fn list(&self, prefix: &[u8], revision: i64) -> Vec<&KeyValue> {
        let from_prefix = self.keys.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        let with_prefix = from_prefix.take_while(|(key, _)| key.starts_with(prefix));
        with_prefix.filter_map(|(_, versions)| live_at(versions, revision)).collect()
    }
}

fn live_at(versions: &[(i64, KeyValue)], revision: i64) -> Option<&KeyValue> {
    let (_, kv) = versions[..versions.partition_point(|(from, _)| *from <= revision)].last()?;
    (kv.version > 0).then_some(kv)
}
