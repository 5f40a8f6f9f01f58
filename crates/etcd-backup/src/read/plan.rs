//! Chooses the timeline and the base for a restore.

use std::cmp::Reverse;

use crate::format::name::Name;
use crate::read::timeline::Span;
use crate::{Error, Moment, Timeline};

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
        let is_ambiguous = plans.iter().any(|it| it.timeline.id != plans[0].timeline.id)
            || timelines.len() > 1 && means_the_end;
        if is_ambiguous || plans.is_empty() {
            let advice = match is_ambiguous {
                true => "the archive has several timelines: choose one with --timeline",
                false => {
                    "this state cannot be restored: choose one with --to-revision or --to-time"
                }
            };
            let listed = String::from_iter(timelines.iter().map(|it| format!("\n{it}")));
            return Err(Error::NotRestorable(format!("{advice}{listed}")));
        }
        match target {
            Target::Latest => plans.sort_by_key(|it| Reverse(it.span.end.index)),
            // A base at the revision itself may have leases and users from after it.
            Target::Revision(wanted) => plans.sort_by_key(|it| it.span.start.revision == wanted),
            Target::Time(_) => plans.sort_by_key(|it| Reverse(it.span.start.time_micros)),
        }
        Ok(plans)
    }

    /// The timeline that is read.
    pub fn timeline(&self) -> &'t Timeline {
        self.timeline
    }

    /// The state that the base has.
    pub fn base(&self) -> Moment {
        Moment::of(self.span.start)
    }

    /// The stored size of the base.
    pub fn base_bytes(&self) -> u64 {
        self.span.manifest.parts().map(|part| self.timeline.catalog.objects[&part].bytes).sum()
    }

    pub(crate) fn changes(&self) -> Vec<Name> {
        self.timeline.catalog.changes_after(self.span.manifest.sequence)
    }
}

fn reaches(span: &Span, target: Target) -> bool {
    let Span { start, end, is_current, .. } = *span;
    match target {
        Target::Latest => is_current,
        Target::Revision(revision) => (start.revision..=end.revision).contains(&revision),
        // An idle cluster uploads nothing, so its last state holds for all later times.
        Target::Time(time) => start.time_micros <= time && (time <= end.time_micros || is_current),
    }
}
