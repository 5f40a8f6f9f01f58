//! Finds the timeline that a time means.

use std::slice;

use etcd_backup::{Target, Timeline};

/// The one timeline that covers the target's time, or else all.
pub(super) fn candidates(all: &[Timeline], target: Target) -> &[Timeline] {
    let Target::Time(time) = target else { return all };
    let has_begun = |it: &&Timeline| it.ranges.iter().any(|(start, _)| start.time_micros <= time);
    let (covering, ended): (Vec<_>, Vec<_>) =
        all.iter().filter(has_begun).partition(|it| time <= it.complete_micros);
    match covering[..] {
        [only] if ended.iter().all(|it| supersedes(only, it)) => slice::from_ref(only),
        _ => all,
    }
}

/// Whether `timeline` ran before and after `ended`, or took its place with data. Neither holds for members that have
/// started empty after a disaster, or for a rehearsal beside a cluster that has yet to confirm the time.
fn supersedes(timeline: &Timeline, ended: &Timeline) -> bool {
    let (Some((start, _)), Some((other, _))) = (timeline.ranges.first(), ended.ranges.first())
    else {
        return false;
    };
    let has_data =
        timeline.origin.is_some() || ended.end().is_some_and(|it| it.revision <= start.revision);
    start.time_micros < other.time_micros || has_data && ended.complete_micros <= start.time_micros
}
