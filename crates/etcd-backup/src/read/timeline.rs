//! Finds out which states a timeline can restore.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use etcd_proto::backuppb::Point;
use futures_util::StreamExt as _;

use crate::archive::Extent;
use crate::catalog::{Catalog, following, unbroken};
use crate::format::name::{Name, Sequence, TimelineId};
use crate::{Archive, Error, Moment};

/// How often a reader lists a timeline before it believes that an object is missing: the uploader may
/// just have merged it.
pub(crate) const LISTINGS: usize = 3;

/// What an archive has of one past of one cluster.
#[derive(Debug)]
#[non_exhaustive]
pub struct Timeline {
    /// The name of its folder.
    pub id: TimelineId,
    /// The cluster; zero if there is no base.
    pub cluster_id: u64,
    /// The first and the last state of each restorable range, the oldest first. Gaps lie between them.
    pub ranges: Vec<(Moment, Moment)>,
    /// The number of objects.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
    /// The keys of its bases and of its oldest and newest changes; zero stands for no encryption.
    pub key_ids: BTreeSet<u64>,
    /// The missing, damaged and foreign objects, one sentence each.
    pub problems: Vec<String>,
    /// The first part of each base without a manifest. Its upload may still go on.
    pub unfinished_bases: Vec<String>,
    /// Whether an object is missing or damaged.
    has_damage: bool,
    pub(crate) spans: Vec<Span>,
    /// Without the damaged objects.
    pub(crate) catalog: Catalog,
}

/// A base, and the changes that follow it without a break.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    pub(crate) manifest: Name,
    pub(crate) start: Point,
    pub(crate) end: Point,
    pub(crate) last: Sequence,
    /// The steps back in time before the base, in its chain.
    pub(crate) clock_resets: u32,
    /// Whether it goes to the newest upload of the timeline.
    pub(crate) is_current: bool,
}

/// The objects that cannot be used, each with the reason.
pub(crate) type Damage = BTreeMap<Name, String>;

impl Timeline {
    /// Describes one timeline of an archive or all, from their listings and a few headers. That needs
    /// no key.
    ///
    /// # Errors
    /// `Bucket`, or `NotRestorable` if there is no such timeline.
    pub async fn describe(
        archive: &Archive,
        only: Option<TimelineId>,
    ) -> Result<Vec<Timeline>, Error> {
        let mut timelines = Vec::new();
        for id in if let Some(id) = only { vec![id] } else { archive.bucket.timelines().await? } {
            timelines.push(Timeline::load(archive, id, &Damage::new()).await?);
        }
        timelines.retain(|timeline| timeline.objects > 0);
        timelines.sort_by_key(|it| it.ranges.last().map(|(_, end)| end.time_micros));
        if timelines.is_empty() {
            let what = only.map_or("backup".to_owned(), |id| format!("timeline {id}"));
            return Err(Error::NotRestorable(format!("there is no {what} at this URL")));
        }
        Ok(timelines)
    }

    pub(crate) async fn load(
        archive: &Archive,
        id: TimelineId,
        damage: &Damage,
    ) -> Result<Timeline, Error> {
        for _ in 1..LISTINGS {
            let timeline = Timeline::load_once(archive, id, damage.clone()).await?;
            if timeline.problems.is_empty() {
                return Ok(timeline);
            }
        }
        Timeline::load_once(archive, id, damage.clone()).await
    }

    /// Fails if damage may be the reason why the timeline lacks a state.
    pub(crate) fn check_intact(&self) -> Result<(), Error> {
        if self.has_damage { Err(Error::NotRestorable(self.problems.join("; "))) } else { Ok(()) }
    }

    async fn load_once(
        archive: &Archive,
        id: TimelineId,
        mut damage: Damage,
    ) -> Result<Timeline, Error> {
        let catalog = archive.bucket.list(id).await?;
        let (tail, mut unfinished) = (catalog.tail(), catalog.unfinished_parts());
        unfinished.dedup_by_key(|part| part.sequence);
        let missing = missing_objects(&catalog);
        let mut timeline = Timeline {
            id,
            cluster_id: 0,
            ranges: Vec::new(),
            objects: catalog.objects.len(),
            bytes: catalog.objects.values().map(|object| object.bytes).sum(),
            key_ids: BTreeSet::new(),
            problems: listed_problems(&catalog, &missing),
            has_damage: !missing.is_empty(),
            unfinished_bases: unfinished.iter().map(Name::to_string).collect(),
            spans: Vec::new(),
            catalog,
        };
        let points = timeline.read_points(archive, &mut damage).await?;
        timeline.has_damage |= !damage.is_empty();
        timeline.problems.extend(damage.into_values());
        let changes = timeline.catalog.changes();
        for manifest in timeline.catalog.bases() {
            let last = following(&changes, manifest.sequence).last().unwrap_or(&manifest);
            let ((start, clock_resets), (end, _), last) =
                (points[&manifest], points[last], last.sequence);
            let end = if end.index > start.index { end } else { start };
            timeline.spans.push(Span {
                manifest,
                start,
                end,
                last,
                clock_resets,
                is_current: last == tail,
            });
        }
        let is_joined =
            |one: &Span, next: &Span| one.last == next.last && one.end.index >= next.start.index;
        for spans in timeline.spans.chunk_by(is_joined) {
            timeline.ranges.push((Moment::of(spans[0].start), Moment::of(spans[0].end)));
        }
        Ok(timeline)
    }

    /// Reads where each base and each unbroken run of changes ends, and the clock resets before it.
    /// Takes damaged objects out of the catalog, which makes other objects the last of their run.
    async fn read_points(
        &mut self,
        archive: &Archive,
        damage: &mut Damage,
    ) -> Result<BTreeMap<Name, (Point, u32)>, Error> {
        let mut points = BTreeMap::new();
        loop {
            self.catalog.objects.retain(|name, _| !damage.contains_key(name));
            let mut names = self.catalog.bases();
            names.extend(
                unbroken(&self.catalog.changes()).flat_map(|run| [run[0], run[run.len() - 1]]),
            );
            names.retain(|name| !points.contains_key(name));
            if names.is_empty() {
                return Ok(points);
            }
            let mut objects = archive.fetch_all(names.clone(), Extent::Header).enumerate();
            while let Some((number, object)) = objects.next().await {
                match object {
                    Ok(object) => {
                        self.cluster_id = self.cluster_id.max(object.header.cluster_id);
                        self.key_ids.insert(object.header.key_id);
                        points
                            .insert(object.name, (object.end_point(), object.start().clock_resets));
                    }
                    Err(error) if error.is_damage() => {
                        damage.insert(names[number], error.to_string());
                    }
                    Err(error) => return Err(error),
                }
            }
        }
    }
}

fn missing_objects(catalog: &Catalog) -> BTreeSet<Name> {
    let mut missing =
        BTreeSet::from_iter(catalog.manifests().flat_map(|it| catalog.missing_part(it)));
    let changes = catalog.changes();
    for manifest in catalog.manifests() {
        let next =
            following(&changes, manifest.sequence).last().unwrap_or(&manifest).sequence.next();
        let name = Name::upload(catalog.timeline, next);
        let later = catalog.objects.range(name..).next();
        missing.extend(later.filter(|(it, _)| it.sequence.chain == next.chain).map(|_| name));
    }
    missing
}

/// The problems that show in the names alone.
fn listed_problems(catalog: &Catalog, missing: &BTreeSet<Name>) -> Vec<String> {
    let mut problems = Vec::from_iter(missing.iter().map(|name| format!("{name} is missing")));
    let (timeline, chain) = (catalog.timeline, catalog.tail().chain);
    if !catalog.manifests().any(|manifest| manifest.sequence.chain == chain) {
        let name = format!("{timeline}/{chain:06}-*-base-*-total-*");
        problems.push(format!("{name} is missing: the newest changes have no complete base"));
    }
    let foreign = catalog.foreign.iter();
    problems.extend(foreign.map(|name| format!("{name:?} is foreign: no backup has this name")));
    problems
}

impl fmt::Display for Timeline {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "timeline {} of cluster {:x}", self.id, self.cluster_id)?;
        if self.ranges.is_empty() {
            formatter.write_str("\n  nothing is restorable")?;
        }
        for (number, (start, end)) in self.ranges.iter().enumerate() {
            let gap = if number > 0 { "\n  gap" } else { "" };
            write!(formatter, "{gap}\n  restorable from {start} up to {end}")?;
        }
        for part in &self.unfinished_bases {
            write!(formatter, "\n  unfinished base: {part} has no manifest")?;
        }
        self.problems.iter().try_for_each(|problem| write!(formatter, "\n  problem: {problem}"))
    }
}
