//! What the names of a timeline's objects say about it.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::name::{Kind, Name, Sequence, TimelineId};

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
    pub(crate) objects: BTreeMap<Name, ObjectMetadata>,
    /// The first of the names in its folder that no uploader writes.
    pub(crate) foreign: Vec<String>,
}

impl Catalog {
    pub(crate) fn new(timeline: TimelineId) -> Catalog {
        Catalog { timeline, objects: BTreeMap::new(), foreign: Vec::new() }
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
