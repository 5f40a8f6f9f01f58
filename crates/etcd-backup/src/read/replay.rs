//! Reads the records that lead to a state.

use std::ops::ControlFlow;

use etcd_proto::backuppb::{ChainEnd, Record};
use futures_util::{StreamExt as _, TryStreamExt as _};

use crate::archive::Extent;
use crate::format::name::{Name, Sequence};
use crate::format::object::Object;
use crate::read::time_search::plans_for_time;
use crate::read::timeline::LISTINGS;
use crate::{Archive, Error, Moment, Plan, Target, Timeline, authentication};

/// Takes the records of a restore: those of the base, and then the changes in their order.
pub trait Sink {
    /// Takes a record with its value.
    fn record(&mut self, record: &Record, value: &[u8]) -> Result<(), Error>;

    /// Called for each object with its stored size, before its records.
    fn fetched(&mut self, _bytes: u64) {}

    /// Called at the end if authentication is off in the restored state, and on in the timeline's latest.
    fn loses_authentication(&mut self) {}
}

/// Passes records on, and notes whether they leave authentication on.
struct Watched<'s, S> {
    sink: &'s mut S,
    has_authentication: bool,
}

impl<S: Sink> Sink for Watched<'_, S> {
    fn record(&mut self, record: &Record, value: &[u8]) -> Result<(), Error> {
        if let Some(is_on) = authentication::switch(record, value) {
            self.has_authentication = is_on;
        }
        self.sink.record(record, value)
    }

    fn fetched(&mut self, bytes: u64) {
        self.sink.fetched(bytes);
    }
}

/// Returns all ways to `target`, the shortest first. The others serve if its base is damaged.
///
/// # Errors
/// `NotRestorable` if no timeline has the target, or more than one may be meant. `UnclearTime` if a
/// wrong clock has passed the time twice, or has skipped it.
pub async fn plans<'t>(
    archive: &Archive,
    timelines: &'t [Timeline],
    target: Target,
) -> Result<Vec<Plan<'t>>, Error> {
    let plans = match target {
        Target::Time(time) => plans_for_time(archive, timelines, time).await?.0,
        _ => Plan::all(timelines, target)?,
    };
    plans[0].check_complete().map(|()| plans)
}

/// Passes all records up to the plan's target to `sink`, and returns the state that they make.
///
/// # Errors
/// [Damage](Error::is_damage) is of the base. For damaged changes, `NotRestorable` says how far a
/// restore can go.
pub async fn replay(
    archive: &Archive,
    plan: Plan<'_>,
    sink: &mut impl Sink,
) -> Result<Moment, Error> {
    let mut watched = Watched { sink, has_authentication: false };
    let reached = read(archive, plan, &mut watched).await?;
    if plan.timeline.state.has_authentication && !watched.has_authentication {
        watched.sink.loses_authentication();
    }
    Ok(reached)
}

async fn read(archive: &Archive, plan: Plan<'_>, sink: &mut impl Sink) -> Result<Moment, Error> {
    let mut parts = archive.fetch_all(plan.span.manifest.parts().collect(), Extent::Whole);
    while let Some(part) = parts.try_next().await? {
        sink.fetched(part.bytes.len() as u64);
        let mut blocks = archive.blocks(part)?;
        while let Some(block) = blocks.try_next().await? {
            block.iter().try_for_each(|(record, value)| sink.record(record, value))?;
        }
    }
    let manifest = archive.fetch(plan.span.manifest, Extent::Header).await?;
    manifest.authenticate(&archive.keys)?;
    let (sequence, end) = (manifest.name.sequence, manifest.start());
    let mut changes =
        Changes { archive, plan, sequence, end, reached: plan.base(), is_within_command: false };
    match changes.read_all(sink).await {
        Err(error) if error.is_damage() => Err(Error::NotRestorable(format!(
            "{error}; a restore can go up to {}: give --to-revision {}",
            changes.reached, changes.reached.revision
        ))),
        result => result.map(|()| changes.reached),
    }
}

/// Follows a chain from a base.
struct Changes<'a> {
    archive: &'a Archive,
    plan: Plan<'a>,
    /// The last upload that was read, and the chain after it.
    sequence: Sequence,
    end: ChainEnd,
    /// The last whole command.
    reached: Moment,
    is_within_command: bool,
}

impl Changes<'_> {
    async fn read_all(&mut self, sink: &mut impl Sink) -> Result<(), Error> {
        let timeline = self.plan.timeline.id;
        let mut objects = self.archive.fetch_all(self.plan.changes(), Extent::Whole);
        let mut listings = 1;
        while self.sequence < self.plan.span.last && !self.has_revision() && !self.has_entry() {
            let missing = Error::Missing(Name::upload(timeline, self.sequence.next()).to_string());
            match objects.next().await.unwrap_or(Err(missing)) {
                Err(Error::Missing(_)) if listings < LISTINGS => {
                    listings += 1;
                    let catalog = self.archive.bucket.list(timeline).await?;
                    let names = catalog.changes_after(self.sequence);
                    objects = self.archive.fetch_all(names, Extent::Whole);
                }
                object => match self.read(object?, sink).await? {
                    ControlFlow::Continue(()) => listings = 1,
                    ControlFlow::Break(()) => break,
                },
            }
        }
        Ok(())
    }

    async fn read(
        &mut self,
        object: Object,
        sink: &mut impl Sink,
    ) -> Result<ControlFlow<()>, Error> {
        if object.name.first() == self.sequence.next() {
            object.check_follows(self.end)?;
        }
        // A merged object may begin with records that were read already.
        let (mut number, known) = (object.start().records, self.end.records);
        (self.sequence, self.end) = (object.name.sequence, object.end());
        sink.fetched(object.bytes.len() as u64);
        let mut blocks = self.archive.blocks(object)?;
        while !self.has_revision()
            && let Some(block) = blocks.try_next().await?
        {
            for (record, value) in block.iter() {
                number += 1;
                if number <= known || record.index <= self.plan.span.start.index {
                    continue;
                }
                if !self.is_within_command && self.is_beyond_target(record) {
                    return Ok(ControlFlow::Break(()));
                }
                sink.record(record, value)?;
                self.is_within_command = !record.ends_command;
                if record.ends_command {
                    let Record { revision, time_micros, index, .. } = *record;
                    self.reached = Moment { revision, time_micros, index };
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn has_revision(&self) -> bool {
        self.plan.target == Target::Revision(self.reached.revision)
    }

    fn has_entry(&self) -> bool {
        let read = self.end.point.unwrap_or_default().index.max(self.plan.span.start.index);
        matches!(self.plan.target, Target::Index(wanted) if read >= wanted)
    }

    fn is_beyond_target(&self, record: &Record) -> bool {
        record.index > self.plan.span.end.index
            || self.has_revision()
            // A bump skips revisions.
            || matches!(self.plan.target, Target::Revision(wanted) if record.revision > wanted)
            || matches!(self.plan.target, Target::Index(wanted) if record.index > wanted)
            || matches!(self.plan.target, Target::Time(wanted) if record.time_micros > wanted)
    }
}
