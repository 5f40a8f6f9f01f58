//! Chooses the timeline and the base for a restore.

use std::cmp::Reverse;

use crate::moment::format_time;

use crate::format::name::Name;
use crate::read::timeline::Span;
use crate::{Error, Moment, Timeline};

pub(super) const NOT_RESTORABLE: &str =
    "this state cannot be restored: choose one with --to-revision or --to-time";

/// The state to restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The last one that was uploaded.
    #[default]
    Latest,
    /// The one just after the command that made this revision.
    Revision(i64),
    /// The one at this Unix time, in microseconds.
    Time(i64),
    /// The one just after the entry with this [index](Moment::index).
    Index(u64),
}

/// One way to a target: a base, and the changes after it.
#[derive(Debug, Clone, Copy)]
pub struct Plan<'t> {
    pub(crate) timeline: &'t Timeline,
    pub(crate) span: Span,
    pub(crate) target: Target,
}

impl<'t> Plan<'t> {
    /// The plans whose span has `target`, the shortest first.
    pub(crate) fn all(timelines: &'t [Timeline], target: Target) -> Result<Vec<Plan<'t>>, Error> {
        let mut plans = Vec::new();
        for timeline in timelines {
            let spans = timeline.spans.iter().rev().filter(|span| reaches(span, target));
            plans.extend(spans.map(|span| Plan { timeline, span: *span, target }));
        }
        let means_the_end = match target {
            Target::Time(time) => plans.iter().any(|it| it.span.end.time_micros < time),
            _ => target == Target::Latest,
        };
        // The newest timeline may be that of an empty cluster, which started after the disaster.
        let may_have_it = |it: &Timeline| it.is_withheld && it.id != plans[0].timeline.id;
        let is_ambiguous = plans.iter().any(|it| it.timeline.id != plans[0].timeline.id)
            || timelines.len() > 1 && means_the_end
            || !plans.is_empty() && timelines.iter().any(may_have_it);
        if is_ambiguous {
            let advice = "the archive has several timelines: choose one with --timeline";
            return Err(refusal(advice, timelines));
        } else if plans.is_empty() {
            return Err(refusal(NOT_RESTORABLE, timelines));
        }
        if !plans.iter().all(Plan::is_doubtful) {
            plans.retain(|plan| !plan.is_doubtful());
        }
        match target {
            Target::Latest => plans.sort_by_key(|it| Reverse(it.span.end.index)),
            // A base at the revision itself may have leases and users from after it.
            Target::Revision(wanted) => plans.sort_by_key(|it| it.span.start.revision == wanted),
            Target::Index(_) => {}
            Target::Time(_) => plans.sort_by_key(|it| Reverse(it.span.start.time_micros)),
        }
        Ok(plans)
    }

    /// The timeline that is read.
    pub fn timeline(&self) -> &'t Timeline {
        self.timeline
    }

    /// Whether it may lead to data that the cluster has outvoted. Such plans are only given if there is no other.
    pub fn is_doubtful(&self) -> bool {
        self.timeline.is_doubtful(&self.span)
    }

    /// The state that the base has.
    pub fn base(&self) -> Moment {
        Moment::of(self.span.start)
    }

    /// The stored size of the base.
    pub fn base_bytes(&self) -> u64 {
        self.span.manifest.parts().map(|part| self.timeline.catalog.objects[&part].bytes).sum()
    }

    /// Fails if the backup may have ended before the wanted time.
    pub(crate) fn check_complete(&self) -> Result<(), Error> {
        let Span { end, complete_micros, .. } = self.span;
        if !matches!(self.target, Target::Time(time) if time > complete_micros) {
            return Ok(());
        }
        Err(Error::NotRestorable(format!(
            "the backup is complete only until {}, and lacks whatever was written after that. To \
             accept its last state, {}, give --timeline={} --to-index={} as the target",
            format_time(complete_micros),
            Moment::of(end),
            self.timeline.id,
            end.index
        )))
    }

    pub(crate) fn changes(&self) -> Vec<Name> {
        self.timeline.catalog.changes_after(self.span.manifest.sequence)
    }
}

pub(super) fn refusal(advice: &str, timelines: &[Timeline]) -> Error {
    let listed = String::from_iter(timelines.iter().map(|it| format!("\n{it}")));
    Error::NotRestorable(format!("{advice}{listed}"))
}

fn reaches(span: &Span, target: Target) -> bool {
    let Span { start, end, is_current, complete_micros, .. } = *span;
    match target {
        Target::Latest => is_current,
        Target::Revision(revision) => (start.revision..=end.revision).contains(&revision),
        Target::Index(index) => (start.index..=end.index).contains(&index),
        // After a clock was set back, the first and the last time say nothing about those between.
        Target::Time(_) if span.clock_resets != span.end_clock_resets => true,
        // For a later time, [`Plan::check_complete`] says how far the timeline goes.
        Target::Time(time) => start.time_micros <= time && (time <= complete_micros || is_current),
    }
}
