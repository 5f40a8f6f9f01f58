//! Finds the state at a time from a few headers and the records of one object. It reads no value.

use std::slice;

use etcd_mvcc::{ClockJumps, KnownStates, Reading, TimeSearch};
use etcd_proto::backuppb::Point;
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::format::object::Object;
use crate::moment::point_after;
use crate::read::plan::{NOT_RESTORABLE, refusal};
use crate::read::wrong_clocks;
use crate::{Archive, Error, Moment, Plan, Target, Timeline};

/// The revision of the empty store.
const EMPTY_REVISION: i64 = 1;

/// The plans for a time, even if the timeline ends before it. If the clock has jumped, it looks for the
/// state already and returns that too, and the plans lead to its index.
pub(crate) async fn plans_for_time<'t>(
    archive: &Archive,
    timelines: &'t [Timeline],
    time: i64,
) -> Result<(Vec<Plan<'t>>, Option<Moment>), Error> {
    let plans = Plan::all(timelines, Target::Time(time))?;
    let timeline = plans[0].timeline;
    let jumps = wrong_clocks::jumps(archive, timeline).await?;
    if jumps.is_empty() {
        return Ok((plans, None));
    }
    let search = TimeSearch::new(&jumps, time);
    let plan_for = |reading: &Reading| {
        let span = *timeline.spans.iter().rfind(|span| reading.has_passed(span.start))?;
        Some(Plan { timeline, span, target: Target::Time(i64::MAX) })
    };
    let mut states = Vec::new();
    for reading in search.readings() {
        states.push(match plan_for(reading) {
            Some(plan) => Some(last_passed(archive, plan, *reading).await?),
            None => None,
        });
    }
    let unknown = || refusal(NOT_RESTORABLE, timelines);
    let reading = &search.readings()[0];
    let (found, plan) = search
        .finish(&states, known_states(timeline))?
        .zip(plan_for(reading))
        .ok_or_else(unknown)?;
    if reading.has_passed(first_unknown(plan)) {
        let incomplete = plan.check_complete().err().filter(|_| plan.span.is_current);
        return Err(incomplete.unwrap_or_else(unknown));
    }
    let mut plans = Plan::all(slice::from_ref(timeline), Target::Index(found.index))?;
    plans.sort_by_key(|it| it.span.last.chain != plan.span.last.chain);
    Ok((plans, Some(Moment::of(found))))
}

/// A timeline lacks the states from before the backup was set up, and those that have expired.
fn known_states(timeline: &Timeline) -> KnownStates {
    let begins_empty = timeline.spans.iter().any(|span| span.start.revision <= EMPTY_REVISION);
    if begins_empty { KnownStates::All } else { KnownStates::Recent }
}

/// The first moment at which the cluster may have had changes that the span of a plan lacks.
fn first_unknown(Plan { timeline, span, .. }: Plan<'_>) -> Point {
    match timeline.state.complete_micros {
        // The last heartbeat follows all jumps.
        time @ 1.. if span.is_current => {
            Point { index: u64::MAX, time_micros: time + 1, ..span.end }
        }
        _ => Point { time_micros: span.complete_micros + 1, ..span.end },
    }
}

/// The last state of a plan that is not later than `time`. Its clock must not have jumped.
pub(crate) async fn state_at(
    archive: &Archive,
    plan: Plan<'_>,
    time: i64,
) -> Result<Moment, Error> {
    let reading = TimeSearch::new(&ClockJumps::default(), time).readings()[0];
    last_passed(archive, plan, reading).await.map(Moment::of)
}

async fn last_passed(archive: &Archive, plan: Plan<'_>, reading: Reading) -> Result<Point, Error> {
    let names = plan.changes();
    let mut reached = plan.span.start;
    let (mut low, mut high) = (0, names.len());
    while low < high {
        let middle = low.midpoint(high);
        let object = archive.fetch(names[middle], Extent::Header).await?;
        let end = object.end_point();
        if end.index <= reached.index || reading.has_passed(end) {
            low = middle + 1;
            reached = if end.index > reached.index { end } else { reached };
        } else {
            high = middle;
        }
    }
    for name in &names[low..] {
        let (object, archive) = (archive.fetch(*name, Extent::Records).await?, archive.clone());
        let base = plan.span.start.index;
        let (next, is_done) =
            spawn_blocking(move || advance(&archive, &object, base, reached, reading)).await??;
        reached = next;
        if is_done {
            break;
        }
    }
    Ok(reached)
}

/// Also returns whether the object has a later command. Blocks.
fn advance(
    archive: &Archive,
    object: &Object,
    base_index: u64,
    mut reached: Point,
    reading: Reading,
) -> Result<(Point, bool), Error> {
    let cipher = object.authenticate(&archive.keys)?;
    for block in 0..object.blocks() {
        let commands =
            object.records(&cipher, block, |it| it.ends_command && it.index > base_index)?;
        for state in commands.iter().map(|(record, _)| point_after(record)) {
            if !reading.has_passed(state) {
                return Ok((reached, true));
            }
            reached = state;
        }
    }
    Ok((reached, false))
}
