//! Finds out which states a timeline can restore.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::moment::format_time;
use etcd_input::quote;
use etcd_membership::ClusterId;
use etcd_proto::backuppb::Point;
use etcd_recovery::{AuthState, DataCopy, UsersHash};
use futures_util::StreamExt as _;

use crate::archive::Extent;
use crate::catalog::{Catalog, following, unbroken};
use crate::format::name::{Name, Sequence, TimelineId};
use crate::format::object::Object;
use crate::format::state::{DAY_MICROS, TimelineState, is_recent, retention_text};
use crate::read::damage::Damage;
use crate::{Archive, Error, Moment, Origin, now_micros};

/// How often a reader lists a timeline before it believes that an object is missing: the uploader may
/// just have merged it.
pub(crate) const LISTINGS: usize = 3;
/// With more damaged objects than this, reading all headers is quicker than looking for the whole ones.
const FEW_DAMAGED: usize = 32;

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
    /// The missing, damaged and foreign objects, and the doubtful states, one sentence each.
    pub problems: Vec<String>,
    /// The first part of each base without a manifest. Its upload may still go on.
    pub unfinished_bases: Vec<String>,
    /// The restore with which it began.
    pub origin: Option<Origin>,
    /// The last range has all changes from before this Unix time, and nothing is known of later ones.
    /// Zero without a range.
    pub complete_micros: i64,
    /// Whether another of the described timelines has the same cluster id and was written later, as after
    /// `--force-new-cluster`.
    pub has_successor: bool,
    /// The state that the last upload has recorded.
    pub(crate) state: TimelineState,
    /// Whether an object is missing or damaged.
    has_damage: bool,
    /// Whether the bucket keeps back objects that it may well have whole, so that states may lie
    /// outside of the ranges.
    pub(crate) is_withheld: bool,
    /// Whether a merge or a base during the listing may explain a problem.
    may_have_changed: bool,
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
    /// The steps back in time up to the end of the span.
    pub(crate) end_clock_resets: u32,
    /// No change was made between `end` and this time.
    pub(crate) complete_micros: i64,
    /// Whether it goes to the newest upload of the timeline.
    pub(crate) is_current: bool,
}

impl Timeline {
    /// Describes one timeline of an archive or all, from their listings and a few headers. That needs
    /// no key. A timeline that cannot be read has that as its problem.
    ///
    /// # Errors
    /// `Bucket` if none can be read, or `NotRestorable` if there is no such timeline.
    pub async fn describe(
        archive: &Archive,
        only: Option<TimelineId>,
    ) -> Result<Vec<Timeline>, Error> {
        let mut timelines = Vec::new();
        let mut failures = Vec::new();
        for id in if let Some(id) = only { vec![id] } else { archive.bucket.timelines().await? } {
            match Timeline::load(archive, id, &Damage::new()).await {
                Ok(timeline) => timelines.extend((timeline.objects > 0).then_some(timeline)),
                Err(error) => failures.push((id, error)),
            }
        }
        let has_readable = !timelines.is_empty();
        for (id, error) in failures {
            if !has_readable {
                return Err(error);
            }
            let problems = vec![format!("it cannot be read: {error}")];
            let unknown = Timeline::listed(Catalog::new(id));
            timelines.push(Timeline { problems, has_damage: true, is_withheld: true, ..unknown });
        }
        timelines.sort_by_key(|it| it.ranges.last().map(|(_, end)| end.time_micros));
        let ends = Vec::from_iter(timelines.iter().map(|it| (it.cluster_id, it.complete_micros)));
        for timeline in &mut timelines {
            timeline.has_successor = ends
                .iter()
                .any(|(id, end)| *id == timeline.cluster_id && *end > timeline.complete_micros);
        }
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
            if !timeline.may_have_changed {
                return Ok(timeline);
            }
        }
        Timeline::load_once(archive, id, damage.clone()).await
    }

    /// Whether a cluster has written to it just now, by this machine's clock.
    pub fn is_live(&self) -> bool {
        is_recent(self.complete_micros)
    }

    /// The newest state that it can restore.
    pub fn end(&self) -> Option<Moment> {
        self.ranges.iter().map(|(_, end)| *end).max_by_key(|end| (end.revision, end.index))
    }

    /// Describes one of its states, with the access of the latest. Archives before format 8 have no auth revision.
    pub fn copy_at(&self, moment: Moment) -> DataCopy {
        let history = self.id.owner ^ self.cluster_id;
        let is_enabled = self.state.has_authentication;
        let users = self.state.users_hash.map(UsersHash);
        DataCopy {
            name: format!("timeline {} of the backup", self.id),
            revision: moment.revision,
            index: Some(moment.index),
            cluster: Some(ClusterId(self.cluster_id)),
            history: (history != TimelineId::HISTORY_OF_COPY).then_some(history),
            timeline: Some(self.id.to_string()),
            auth: AuthState { is_enabled, revision: self.state.auth_revision, users },
            written_micros: Some(self.complete_micros),
            ..DataCopy::default()
        }
    }

    /// Whether a span may come from data that the cluster has outvoted.
    pub(crate) fn is_doubtful(&self, span: &Span) -> bool {
        span.manifest.sequence.chain <= self.state.differing_chain
    }

    /// What `etcdctl doctor` would say of its backup, one sentence each: that it lacks more than the
    /// last `max_age`, has a new gap, or is about to lose history.
    pub fn warnings(&self, max_age: Duration) -> Vec<String> {
        let (now, state, id) = (now_micros(), &self.state, self.id);
        let age = Duration::from_micros(now.abs_diff(self.complete_micros));
        let mut warnings = Vec::new();
        if age > max_age {
            warnings.push(match self.complete_micros {
                0 => format!("timeline {id} has nothing restorable"),
                end => format!("timeline {id} is complete only up to {}", format_time(end)),
            });
        }
        if now.saturating_sub(state.gap_micros) < DAY_MICROS {
            let found = format_time(state.gap_micros);
            warnings.push(format!("timeline {id} has a gap, which was found at {found}"));
        }
        warnings.extend(state.shortening_micros().map(|at| {
            let (shorter, at) = (retention_text(state.shorter_retention_micros), format_time(at));
            format!("the retention of timeline {id} shrinks to {shorter} at {at}")
        }));
        warnings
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
        let mut timeline = Timeline::read(archive, catalog.clone(), &mut damage).await?;
        let known = damage.count();
        // Only a reader of all bytes sees what the leader has found.
        for name in timeline.state.damaged_objects.iter().filter_map(|it| Name::parse(it)) {
            if timeline.catalog.objects.contains_key(&name) {
                match archive.fetch(name, Extent::Whole).await.and_then(|it| it.check_sums()) {
                    Err(error) if error.is_damage() => damage.add(name, &error),
                    checked => checked?,
                }
            }
        }
        if damage.count() > known {
            // The spans stay, since a restore can still read such an object up to its damage.
            let Timeline { ranges, problems, .. } =
                Timeline::read(archive, catalog, &mut damage).await?;
            timeline = Timeline { ranges, problems, has_damage: true, ..timeline };
        }
        Ok(timeline)
    }

    /// What the names alone tell.
    fn listed(catalog: Catalog) -> Timeline {
        let mut unfinished = catalog.unfinished_parts();
        unfinished.dedup_by_key(|part| part.sequence);
        let missing = catalog.missing_objects();
        let problems = listed_problems(&catalog, &missing);
        Timeline {
            id: catalog.timeline,
            cluster_id: 0,
            ranges: Vec::new(),
            objects: catalog.objects.len(),
            bytes: catalog.objects.values().map(|object| object.bytes).sum(),
            key_ids: BTreeSet::new(),
            may_have_changed: problems.len() > catalog.foreign.len(),
            problems,
            has_damage: !missing.is_empty(),
            is_withheld: false,
            unfinished_bases: unfinished.iter().map(Name::to_string).collect(),
            origin: None,
            complete_micros: 0,
            has_successor: false,
            state: TimelineState::default(),
            spans: Vec::new(),
            catalog,
        }
    }

    async fn read(
        archive: &Archive,
        catalog: Catalog,
        damage: &mut Damage,
    ) -> Result<Timeline, Error> {
        let tail = catalog.tail();
        let mut timeline = Timeline::listed(catalog);
        let headers = timeline.read_headers(archive, damage).await?;
        timeline.has_damage |= damage.count() > 0;
        timeline.is_withheld = damage.has_cold();
        timeline.may_have_changed |= damage.has_vanished;
        timeline.problems.extend(damage.problems());
        let changes = timeline.catalog.changes();
        for manifest in timeline.catalog.bases() {
            let last = following(&changes, manifest.sequence).last().unwrap_or(&manifest);
            // A base that no upload follows ends with the upload before it.
            let before = changes.binary_search_by_key(&last.sequence, |it| it.sequence);
            let last =
                before.ok().and_then(|at| headers.get(&changes[at])).unwrap_or(&headers[last]);
            let base = &headers[&manifest];
            let (start, end) = (base.end_point(), last.end_point());
            let end = if end.index > start.index { end } else { start };
            let clock_resets = base.start().clock_resets;
            timeline.spans.push(Span {
                manifest,
                start,
                end,
                last: last.name.sequence,
                clock_resets,
                end_clock_resets: last.end().clock_resets.max(clock_resets),
                complete_micros: end.time_micros.max(last.state.complete_micros),
                is_current: last.name.sequence == tail,
            });
        }
        timeline.complete_micros = timeline.spans.last().map_or(0, |span| span.complete_micros);
        timeline.state = changes.last().map(|it| headers[it].state.clone()).unwrap_or_default();
        timeline.origin = Origin::parse(&timeline.state.origin);
        let doubtful = timeline.spans.iter().rfind(|span| timeline.is_doubtful(span));
        timeline.problems.extend(doubtful.map(|span| {
            format!(
                "the states up to {} are doubtful: a member has uploaded some of them whose data \
                 differed from those of a later leader",
                Moment::of(span.end)
            )
        }));
        let ranges = timeline.longest_spans().map(|it| (Moment::of(it.start), Moment::of(it.end)));
        timeline.ranges = ranges.collect();
        Ok(timeline)
    }

    /// The spans that no other contains, the oldest first.
    pub(crate) fn longest_spans(&self) -> impl Iterator<Item = &Span> {
        let is_joined =
            |one: &Span, next: &Span| one.last == next.last && one.end.index >= next.start.index;
        self.spans.chunk_by(is_joined).map(|spans| &spans[0])
    }

    /// Reads the manifests, and the first and last header of each unbroken run of changes.
    /// Takes damaged objects out of the catalog, which makes other objects the last of their run.
    async fn read_headers(
        &mut self,
        archive: &Archive,
        damage: &mut Damage,
    ) -> Result<BTreeMap<Name, Object>, Error> {
        let mut headers = BTreeMap::new();
        let known = damage.count();
        loop {
            self.catalog.objects.retain(|name, _| !damage.contains(name));
            let mut names = self.catalog.bases();
            let changes = self.catalog.changes();
            if damage.count() > known + FEW_DAMAGED {
                names.extend(changes);
            } else {
                names.extend(unbroken(&changes).flat_map(|run| [run[0], run[run.len() - 1]]));
            }
            names.retain(|name| !headers.contains_key(name));
            if names.is_empty() {
                return Ok(headers);
            }
            let mut objects = archive.fetch_all(names.clone(), Extent::Header).enumerate();
            while let Some((number, object)) = objects.next().await {
                match object {
                    Ok(object) => {
                        self.cluster_id = self.cluster_id.max(object.header.cluster_id);
                        self.key_ids.insert(object.header.key_id);
                        headers.insert(object.name, object);
                    }
                    Err(error) if error.is_damage() => damage.add(names[number], &error),
                    Err(error) => return Err(error),
                }
            }
        }
    }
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
    problems
        .extend(foreign.map(|name| format!("{} is foreign: no backup has this name", quote(name))));
    problems
}

impl fmt::Display for Timeline {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "timeline {} of cluster {:x}", self.id, self.cluster_id)?;
        if let Some(origin) = self.origin {
            write!(formatter, "\n  restored from {origin}")?;
        }
        if self.ranges.is_empty() {
            formatter.write_str("\n  nothing is restorable")?;
        }
        for (number, (start, end)) in self.ranges.iter().enumerate() {
            let gap = if number > 0 { "\n  gap" } else { "" };
            write!(formatter, "{gap}\n  restorable from {start} up to {end}")?;
        }
        if !self.ranges.is_empty() {
            let life = if self.is_live() && !self.has_successor { "live" } else { "not live" };
            write!(formatter, "\n  {life}: complete until {}", format_time(self.complete_micros))?;
        }
        for part in &self.unfinished_bases {
            write!(formatter, "\n  unfinished base: {part} has no manifest")?;
        }
        self.problems.iter().try_for_each(|problem| write!(formatter, "\n  problem: {problem}"))
    }
}
