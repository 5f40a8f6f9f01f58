//! What the names of a timeline's objects say about it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::format::name::{Kind, Name, Sequence, TimelineId};

const LISTING_INTERVAL: Duration = Duration::from_secs(5 * 60);
const OBJECTS_PER_INTERVAL: usize = 5000;
/// The newest objects stay unmerged, so that the next upload of a deposed leader finds its name taken.
pub(crate) const UNMERGED_OBJECTS: usize = 16;

/// What a listing has of an object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ObjectMetadata {
    pub(crate) bytes: u64,
    /// By the bucket's clock.
    pub(crate) modified_micros: i64,
}

/// The objects of one timeline.
#[derive(Debug, Clone)]
pub(crate) struct Catalog {
    pub(crate) timeline: TimelineId,
    /// Nothing is known of the objects before this.
    pub(crate) from: Sequence,
    pub(crate) objects: BTreeMap<Name, ObjectMetadata>,
    /// The first of the names in its folder that no uploader writes.
    pub(crate) foreign: Vec<String>,
}

impl Catalog {
    pub(crate) fn new(timeline: TimelineId) -> Catalog {
        let from = Sequence::default();
        Catalog { timeline, from, objects: BTreeMap::new(), foreign: Vec::new() }
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.from == Sequence::default()
    }

    /// Replaces the part that a later listing covers.
    pub(crate) fn update(&mut self, mut later: Catalog) {
        self.objects.retain(|name, _| name.sequence < later.from);
        self.objects.append(&mut later.objects);
        self.from = self.from.min(later.from);
    }

    /// Where the next listing can begin: at the newest object that may be merged already.
    pub(crate) fn recent_start(&self) -> Sequence {
        self.all_changes().rev().nth(UNMERGED_OBJECTS).map_or(self.from, |name| name.sequence)
    }

    /// The newest upload that any name refers to.
    pub(crate) fn tail(&self) -> Sequence {
        self.objects.last_key_value().map(|(name, _)| name.sequence).unwrap_or_default()
    }

    /// The objects of changes in order, without those that a merged one contains.
    pub(crate) fn changes(&self) -> Vec<Name> {
        let mut changes: Vec<Name> = self.all_changes().rev().collect();
        changes.dedup_by(|earlier, kept| earlier.sequence >= kept.first());
        changes.reverse();
        changes
    }

    /// The other objects whose changes `merged` contains.
    pub(crate) fn merged_into(&self, merged: Name) -> Vec<Name> {
        let names = self.objects.range(Name::upload(self.timeline, merged.first())..merged);
        names.map(|(name, _)| *name).filter(is_changes).collect()
    }

    /// The objects that continue the chain after `sequence`, up to the first missing one.
    pub(crate) fn changes_after(&self, sequence: Sequence) -> Vec<Name> {
        following(&self.changes(), sequence).to_vec()
    }

    pub(crate) fn manifests(&self) -> impl Iterator<Item = Name> {
        self.objects.keys().copied().filter(|name| matches!(name.kind, Kind::Manifest { .. }))
    }

    pub(crate) fn missing_part(&self, manifest: Name) -> Option<Name> {
        manifest.parts().find(|part| !self.objects.contains_key(part))
    }

    /// The manifests whose parts all exist, the oldest first.
    pub(crate) fn bases(&self) -> Vec<Name> {
        let mut bases = Vec::from_iter(self.manifests());
        bases.retain(|manifest| self.missing_part(*manifest).is_none());
        bases.sort_by_key(|name| (name.sequence, self.objects[name].modified_micros));
        bases
    }

    /// The newest base, if the changes after it reach this upload.
    pub(crate) fn base_for(&self, sequence: Sequence) -> Option<Name> {
        let reach = |base: &Name| self.changes_after(base.sequence).pop().unwrap_or(*base).sequence;
        self.bases().pop().filter(|base| reach(base) >= sequence)
    }

    /// For each base the first of its parts, and the first of its later changes, that is missing.
    pub(crate) fn missing_objects(&self) -> BTreeSet<Name> {
        let mut missing =
            BTreeSet::from_iter(self.manifests().flat_map(|it| self.missing_part(it)));
        let changes = self.changes();
        for manifest in self.manifests() {
            let last = following(&changes, manifest.sequence).last().unwrap_or(&manifest);
            let name = Name::upload(self.timeline, last.sequence.next());
            let later = self.objects.range(name..).next();
            let is_same_chain =
                later.is_some_and(|(it, _)| it.sequence.chain == name.sequence.chain);
            missing.extend(is_same_chain.then_some(name));
        }
        missing
    }

    /// The time of the last object, by the bucket's clock.
    pub(crate) fn newest_micros(&self) -> i64 {
        self.objects.last_key_value().map_or(0, |(_, it)| it.modified_micros)
    }

    /// The time until the next routine listing. A large timeline takes many requests to list.
    pub(crate) fn listing_interval(&self) -> Duration {
        LISTING_INTERVAL * (1 + self.objects.len() / OBJECTS_PER_INTERVAL) as u32
    }

    /// The parts that have no manifest.
    pub(crate) fn unfinished_parts(&self) -> Vec<Name> {
        let finished = BTreeSet::from_iter(self.manifests().filter_map(|it| it.parts().next()));
        let is_unfinished = |name: &Name| match name.kind {
            Kind::Part { base, .. } => {
                !finished.contains(&Name { kind: Kind::Part { base, number: 0 }, ..*name })
            }
            _ => false,
        };
        self.objects.keys().copied().filter(is_unfinished).collect()
    }

    fn all_changes(&self) -> impl DoubleEndedIterator<Item = Name> {
        self.objects.keys().copied().filter(is_changes)
    }
}

pub(crate) fn is_changes(name: &Name) -> bool {
    matches!(name.kind, Kind::Changes { .. })
}

/// Splits [`Catalog::changes`] at each gap and each missing object.
pub(crate) fn unbroken(changes: &[Name]) -> impl Iterator<Item = &[Name]> {
    changes.chunk_by(|one, next| one.sequence.next() == next.first())
}

/// As [`Catalog::changes_after`], within [`Catalog::changes`].
pub(crate) fn following(changes: &[Name], sequence: Sequence) -> &[Name] {
    let later = &changes[changes.partition_point(|name| name.sequence <= sequence)..];
    unbroken(later).next().filter(|run| run[0].first() <= sequence.next()).unwrap_or_default()
}
