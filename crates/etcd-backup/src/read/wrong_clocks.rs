//! Collects the jumps of the clock in a timeline. Archives before format 8 record none, but long ones show in the times.

use std::ops::Range;

use etcd_mvcc::{ClockJump, ClockJumps};
use etcd_proto::backuppb::{ChainEnd, Point};
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::format::object::Object;
use crate::moment::{is_clock_set_back, point_after};
use crate::read::timeline::Span;
use crate::{Archive, Error, Timeline};

/// It reads nothing if the clock has never jumped.
pub(super) async fn jumps(archive: &Archive, timeline: &Timeline) -> Result<ClockJumps, Error> {
    let mut jumps = timeline.state.clock_jumps.clone().unwrap_or_default();
    let mut end = None;
    for span in timeline.longest_spans() {
        if let Some(end) = end.replace(span.end).filter(|end| shows_jump(*end, span.start)) {
            jumps.infer(end, span.start);
        }
        jumps = infer_in_span(archive, timeline, span, jumps).await?;
    }
    Ok(jumps)
}

/// A short step back may come from a state that has the uploader's time, for want of its own.
fn shows_jump(before: Point, next: Point) -> bool {
    let is_forward = before.time_micros < next.time_micros;
    is_clock_set_back(before.time_micros, next.time_micros)
        || is_forward && ClockJump::inferred(before, next.time_micros).is_some()
}

/// Bisects by the headers, and reads the records only of objects that have a jump.
async fn infer_in_span(
    archive: &Archive,
    timeline: &Timeline,
    span: &Span,
    mut jumps: ClockJumps,
) -> Result<ClockJumps, Error> {
    let names = timeline.catalog.changes_after(span.manifest.sequence);
    let first = (span.start, span.clock_resets);
    let mut open = vec![(0..names.len(), first, (span.end, span.end_clock_resets))];
    while let Some((objects @ Range { start, end }, from, to)) = open.pop() {
        if objects.is_empty() || from.1 == to.1 && !shows_jump(from.0, to.0) {
            continue;
        } else if objects.len() == 1 {
            let object = archive.fetch(names[start], Extent::Records).await?;
            let archive = archive.clone();
            let infer = move || infer_in_object(&archive, &object, from.0, to.0, jumps);
            jumps = spawn_blocking(infer).await??;
            continue;
        }
        let middle = start.midpoint(end);
        let ChainEnd { point, clock_resets, .. } =
            archive.fetch(names[middle], Extent::Header).await?.start();
        // The first objects may end before the base.
        let point = point.filter(|it| it.index > span.start.index).unwrap_or(span.start);
        let between = (point, clock_resets);
        open.extend([(middle..end, between, to), (start..middle, from, between)]);
    }
    Ok(jumps)
}

/// Blocks.
fn infer_in_object(
    archive: &Archive,
    object: &Object,
    from: Point,
    to: Point,
    mut jumps: ClockJumps,
) -> Result<ClockJumps, Error> {
    let cipher = object.authenticate(&archive.keys)?;
    let indexes = from.index + 1..=to.index;
    let mut before = from;
    for block in 0..object.blocks() {
        for (record, _) in object.records(&cipher, block, |it| indexes.contains(&it.index))? {
            let next = point_after(&record);
            if shows_jump(before, next) {
                jumps.infer(before, next);
            }
            before = next;
        }
    }
    Ok(jumps)
}
