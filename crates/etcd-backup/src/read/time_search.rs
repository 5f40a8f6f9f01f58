//! Finds the state at a time from a few headers and the records of one object. It reads no value.

use std::slice;

use etcd_proto::backuppb::Record;
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::format::object::Object;
use crate::read::plan::{NOT_RESTORABLE, refusal};
use crate::read::wrong_clocks;
use crate::{Archive, Error, Moment, Plan, Target, Timeline};

/// The plans for a time, even if the timeline ends before it. If a wrong clock has made it look for the
/// state already, it returns that too, and the plans lead to its index.
pub(crate) async fn plans_for_time<'t>(
    archive: &Archive,
    timelines: &'t [Timeline],
    time: i64,
) -> Result<(Vec<Plan<'t>>, Option<Moment>), Error> {
    let mut plans = Plan::all(timelines, Target::Time(time))?;
    let timeline = plans[0].timeline;
    if !wrong_clocks::has_signs(timeline) {
        return Ok((plans, None));
    }
    let unknown = || refusal(NOT_RESTORABLE, timelines);
    let (span, found) = wrong_clocks::search(archive, timeline, time).await?.ok_or_else(unknown)?;
    if found.index == span.end.index && time > span.complete_micros {
        plans.retain(|plan| plan.span.is_current && plan.span.last == span.last);
        return if plans.is_empty() { Err(unknown()) } else { Ok((plans, None)) };
    }
    let mut plans = Plan::all(slice::from_ref(timeline), Target::Index(found.index))?;
    plans.sort_by_key(|plan| plan.span.last.chain != span.last.chain);
    Ok((plans, Some(found)))
}

/// The last state of a plan that is not later than `time`. Its times must not run backwards.
pub(crate) async fn state_at(
    archive: &Archive,
    plan: Plan<'_>,
    time: i64,
) -> Result<Moment, Error> {
    let (names, mut reached) = (plan.changes(), plan.base());
    let (mut low, mut high) = (0, names.len());
    while low < high {
        let middle = low.midpoint(high);
        let object = archive.fetch(names[middle], Extent::Header).await?;
        let end = object.end_point();
        if end.time_micros <= time {
            low = middle + 1;
            reached = if end.index > reached.index { Moment::of(end) } else { reached };
        } else {
            high = middle;
        }
    }
    for name in &names[low..] {
        let (object, archive) = (archive.fetch(*name, Extent::Records).await?, archive.clone());
        let base = plan.span.start.index;
        let (next, is_done) =
            spawn_blocking(move || advance(&archive, &object, base, reached, time)).await??;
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
    mut reached: Moment,
    time: i64,
) -> Result<(Moment, bool), Error> {
    let cipher = object.authenticate(&archive.keys)?;
    for block in 0..object.blocks() {
        let commands =
            object.records(&cipher, block, |it| it.ends_command && it.index > base_index)?;
        for (Record { revision, time_micros, index, .. }, _) in commands {
            if time_micros > time {
                return Ok((reached, true));
            }
            reached = Moment { revision, time_micros, index };
        }
    }
    Ok((reached, false))
}
