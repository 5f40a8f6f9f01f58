//! Finds the state at a time in a timeline whose clock was wrong for a while.

use std::ops::Range;

use etcd_mvcc::TimeSearch;
use etcd_proto::backuppb::{ChainEnd, Record};
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::format::name::Name;
use crate::format::object::Object;
use crate::format::state::{DAY_MICROS, HEARTBEAT_MICROS};
use crate::moment::is_clock_set_back;
use crate::read::timeline::Span;
use crate::{Archive, Error, Moment, Timeline};

/// Each upload accounts for at most this time of a running cluster.
const UPLOAD_MICROS: i64 = 2 * HEARTBEAT_MICROS;
/// A timeline that covers more than this may begin at a wrong date.
const USUAL_MICROS: i64 = 365 * DAY_MICROS;

/// Whether the times of a timeline run backwards somewhere, or lie unusually far apart.
pub(super) fn has_signs(timeline: &Timeline) -> bool {
    let spans = Vec::from_iter(timeline.longest_spans());
    let is_set_back =
        |pair: &[&Span]| is_clock_set_back(pair[0].end.time_micros, pair[1].start.time_micros);
    let first = spans.first().map_or(0, |span| span.start.time_micros);
    spans.iter().any(|span| span.clock_resets != span.end_clock_resets)
        || spans.windows(2).any(is_set_back)
        || timeline.complete_micros.saturating_sub(first) > USUAL_MICROS
}

/// The state at a time, with its span. If that is the span's last one, the time may lie in the gap after it.
pub(super) async fn search(
    archive: &Archive,
    timeline: &Timeline,
    time: i64,
) -> Result<Option<(Span, Moment)>, Error> {
    let spans = Vec::from_iter(timeline.longest_spans().copied());
    let mut times = TimeSearch::new(time);
    for (number, span) in spans.iter().enumerate() {
        let names = timeline.catalog.changes_after(span.manifest.sequence);
        Walk { archive, span, number, names, time, times: &mut times }.run().await?;
        let end = Moment::of(span.end);
        match spans.get(number + 1).map(|next| next.start.time_micros) {
            Some(next) if is_jitter(end.time_micros, next) => {}
            Some(next) => times.step((number, end), end.time_micros, next, i64::MAX),
            None => times.last((number, end), end.time_micros),
        }
    }
    let first = spans.first().map_or(i64::MAX, |span| span.start.time_micros);
    let found = times.finish(first, |(_, moment)| moment.revision)?;
    Ok(found.map(|(number, moment)| (spans[number], moment)))
}

/// A small step back comes from an entry that has the uploader's time, for want of its own.
fn is_jitter(from: i64, to: i64) -> bool {
    to < from && !is_clock_set_back(from, to)
}

/// A place between two objects.
#[derive(Clone, Copy)]
struct Mark {
    moment: Moment,
    clock_resets: u32,
}

/// Finds the steps of one span that go back, or pass the time.
struct Walk<'w> {
    archive: &'w Archive,
    span: &'w Span,
    number: usize,
    names: Vec<Name>,
    time: i64,
    times: &'w mut TimeSearch<(usize, Moment)>,
}

impl Walk<'_> {
    /// Bisects by the headers, and reads the records only of objects that have such a step.
    async fn run(mut self) -> Result<(), Error> {
        let Span { start, end, clock_resets, end_clock_resets, .. } = *self.span;
        let first = Mark { moment: Moment::of(start), clock_resets };
        let last = Mark { moment: Moment::of(end), clock_resets: end_clock_resets };
        let mut open = vec![(0..self.names.len(), first, last)];
        while let Some((objects @ Range { start, end }, from, to)) = open.pop() {
            let passes = (from.moment.time_micros..to.moment.time_micros).contains(&self.time);
            if objects.is_empty() || from.clock_resets == to.clock_resets && !passes {
                continue;
            } else if objects.len() == 1 {
                self.read(start, from.moment, to.moment).await?;
                continue;
            }
            let middle = start.midpoint(end);
            let between = self.mark(self.header(middle).await?.start());
            open.extend([(middle..end, between, to), (start..middle, from, between)]);
        }
        Ok(())
    }

    /// The first objects may end before the base.
    fn mark(&self, end: ChainEnd) -> Mark {
        let later = end.point.filter(|it| it.index > self.span.start.index);
        let moment = Moment::of(later.unwrap_or(self.span.start));
        Mark { moment, clock_resets: end.clock_resets }
    }

    async fn read(&mut self, at: usize, from: Moment, to: Moment) -> Result<(), Error> {
        let object = self.archive.fetch(self.names[at], Extent::Records).await?;
        let archive = self.archive.clone();
        let time = self.time;
        let steps = spawn_blocking(move || steps(&archive, &object, from, to, time)).await??;
        for (before, next_micros) in steps {
            let max_pause = self.max_pause(at, before).await?;
            self.times.step((self.number, before), before.time_micros, next_micros, max_pause);
        }
        Ok(())
    }

    /// How long the cluster can have run from `before` to the object `at`, judging by its heartbeats.
    async fn max_pause(&self, mut at: usize, before: Moment) -> Result<i64, Error> {
        let mut pause = 0;
        loop {
            let name = self.names[at];
            pause += (name.sequence.number + 1 - name.first().number) as i64 * UPLOAD_MICROS;
            if at == 0
                || pause > DAY_MICROS
                || self.mark(self.header(at).await?.start()).moment.index < before.index
            {
                return Ok(pause);
            }
            at -= 1;
        }
    }

    async fn header(&self, at: usize) -> Result<Object, Error> {
        self.archive.fetch(self.names[at], Extent::Header).await
    }
}

/// The steps from `from` to `to` that go back or pass `time`: the state before each, and the time after
/// it. Blocks.
fn steps(
    archive: &Archive,
    object: &Object,
    from: Moment,
    to: Moment,
    time: i64,
) -> Result<Vec<(Moment, i64)>, Error> {
    let mut steps = Vec::new();
    let mut reached = from;
    let mut advance = |next: Moment| {
        let before = std::mem::replace(&mut reached, next);
        let passes = (before.time_micros..next.time_micros).contains(&time);
        if passes || is_clock_set_back(before.time_micros, next.time_micros) {
            steps.push((before, next.time_micros));
        }
    };
    let cipher = object.authenticate(&archive.keys)?;
    let is_wanted = |it: &Record| it.ends_command && from.index < it.index && it.index <= to.index;
    for block in 0..object.blocks() {
        for (record, _) in object.records(&cipher, block, is_wanted)? {
            let Record { revision, time_micros, index, .. } = record;
            advance(Moment { revision, time_micros, index });
        }
    }
    advance(to);
    Ok(steps)
}
