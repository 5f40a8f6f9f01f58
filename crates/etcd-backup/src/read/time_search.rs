//! Finds the state at a time from a few headers and the records of one object. It reads no value.

use std::collections::BTreeMap;

use etcd_proto::backuppb::Record;
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::format::object::Object;
use crate::moment::is_clock_set_back;
use crate::{Archive, Error, Moment, Plan, Target, Timeline};

/// The plans for a time, even if the timeline ends before it.
pub(crate) async fn plans_for_time<'t>(
    archive: &Archive,
    timelines: &'t [Timeline],
    time: i64,
) -> Result<Vec<Plan<'t>>, Error> {
    let mut plans = Plan::all(timelines, Target::Time(time))?;
    // If the clock was set back, a time can occur in several periods. Choose the period with the
    // state that is closest to it.
    let period = |plan: &Plan<'_>| (plan.span.last.chain, plan.span.clock_resets);
    let shortest = BTreeMap::from_iter(plans.iter().rev().map(|plan| (period(plan), *plan)));
    if shortest.len() > 1 {
        let mut closest = None;
        for (period, plan) in shortest {
            closest = closest.max(Some((state_at(archive, plan, time).await?.time_micros, period)));
        }
        plans.retain(|plan| closest.is_some_and(|(_, it)| it == period(plan)));
    }
    Ok(plans)
}

/// The last state of a plan that is not later than `time`.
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
        if object.end().clock_resets == plan.span.clock_resets && end.time_micros <= time {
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
            if time_micros > time || is_clock_set_back(reached.time_micros, time_micros) {
                return Ok((reached, true));
            }
            reached = Moment { revision, time_micros, index };
        }
    }
    Ok((reached, false))
}
