//! Decides which state a time means, although the clock that dated the states may have been wrong.

const DAY_MICROS: i64 = 24 * 3600 * 1_000_000;
/// No cluster rests for so long. A clock that starts in 1970 or 2000 makes such a step.
const MAX_PAUSE_MICROS: i64 = 5 * 365 * DAY_MICROS;
/// Bounds the memory of a search if leaders with different clocks have often taken turns.
const MAX_STEPS: usize = 4096;

/// Collects the steps from one state's time to the next one's, in any order.
///
/// A step forward is a pause between two writes, or a jump of the clock. It is *suspect* if a step back
/// begins or ends within it, since a clock that goes wrong and is corrected makes one of each. A step back
/// counts only for times that are no further from it than it is long, so that a correction by minutes leaves
/// a pause of days alone.
#[derive(Debug)]
pub struct TimeSearch<S> {
    time_micros: i64,
    /// The steps forward that pass the time.
    passes: Vec<Pass<S>>,
    /// The times at which the steps back near the time begin and end.
    turns: Vec<i64>,
}

#[derive(Debug)]
struct Pass<S> {
    state: S,
    from_micros: i64,
    to_micros: i64,
    max_pause_micros: i64,
}

/// A wrong clock leaves open which revision a time means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnclearTime {
    /// The clock has passed the time at each of these revisions.
    #[error(
        "the leader's clock was wrong, and has passed this time twice: at revision {0} and at \
         revision {1}. Give a revision instead of the time"
    )]
    Twice(i64, i64),
    /// The clock has jumped over the time after this revision.
    #[error(
        "the leader's clock was wrong, and seems to have jumped over this time after revision {0}. \
         Give a revision instead of the time"
    )]
    Skipped(i64),
}

impl<S: Copy + PartialEq> TimeSearch<S> {
    /// A search for this Unix time.
    pub fn new(time_micros: i64) -> TimeSearch<S> {
        TimeSearch { time_micros, passes: Vec::new(), turns: Vec::new() }
    }

    /// Notes that `state` is dated `from_micros`, and the next one `to_micros`. A suspect step counts as a
    /// jump if it is longer than a day, or than `max_pause_micros`.
    pub fn step(&mut self, state: S, from_micros: i64, to_micros: i64, max_pause_micros: i64) {
        if to_micros < from_micros {
            let length = from_micros.saturating_sub(to_micros);
            let near = to_micros.saturating_sub(length)..=from_micros.saturating_add(length);
            if near.contains(&self.time_micros) && self.turns.len() < 2 * MAX_STEPS {
                self.turns.extend([from_micros, to_micros]);
            }
        } else if (from_micros..to_micros).contains(&self.time_micros)
            && self.passes.len() < MAX_STEPS
            && self.passes.iter().all(|it| it.state != state)
        {
            self.passes.push(Pass { state, from_micros, to_micros, max_pause_micros });
        }
    }

    /// Notes the newest state, which lasts from `from_micros` on.
    pub fn last(&mut self, state: S, from_micros: i64) {
        let to_micros = from_micros.max(self.time_micros.saturating_add(1));
        self.step(state, from_micros, to_micros, i64::MAX);
    }

    /// The state at the time; `None` if that lies before the oldest state, which is dated `first_micros`.
    ///
    /// # Errors
    /// The time has occurred twice, or not at all.
    pub fn finish(
        &self,
        first_micros: i64,
        revision: impl Fn(S) -> i64,
    ) -> Result<Option<S>, UnclearTime> {
        let mut pauses = Vec::from_iter(self.passes.iter().filter(|it| !self.is_jump(it)));
        pauses.sort_by_key(|it| revision(it.state));
        match pauses[..] {
            [only] if self.is_suspect(only) => Err(UnclearTime::Skipped(revision(only.state))),
            [only] => Ok(Some(only.state)),
            [one, .., other] => Err(UnclearTime::Twice(revision(one.state), revision(other.state))),
            [] => match self.passes.first().filter(|_| self.time_micros >= first_micros) {
                Some(jump) => Err(UnclearTime::Skipped(revision(jump.state))),
                None => Ok(None),
            },
        }
    }

    fn is_suspect(&self, pass: &Pass<S>) -> bool {
        self.turns.iter().any(|turn| pass.from_micros < *turn && *turn < pass.to_micros)
    }

    fn is_jump(&self, pass: &Pass<S>) -> bool {
        let length = pass.to_micros.saturating_sub(pass.from_micros);
        length > MAX_PAUSE_MICROS
            || length > pass.max_pause_micros.min(DAY_MICROS) && self.is_suspect(pass)
    }
}

#[cfg(test)]
mod tests {
    use super::UnclearTime::{Skipped, Twice};
    use super::*;

    const MINUTE: i64 = 60_000_000;
    const YEAR: i64 = 365 * 24 * 60;

    /// The revisions count from 0, and times are in minutes.
    fn find(times: &[i64], time: i64) -> Result<Option<i64>, UnclearTime> {
        let mut search = TimeSearch::new(time * MINUTE);
        for (revision, pair) in (0..).zip(times.windows(2)) {
            search.step(revision, pair[0] * MINUTE, pair[1] * MINUTE, i64::MAX);
        }
        search.last(times.len() as i64 - 1, times[times.len() - 1] * MINUTE);
        search.finish(times[0] * MINUTE, |revision| revision)
    }

    #[test]
    fn a_time_means_one_state_or_is_refused() {
        let right = [10, 20, 20, 2 * YEAR];
        let in_1970 = [10, 20, -57 * YEAR, 40, 50];
        let a_year_ahead = [10, 20, YEAR, 40, 50];
        let an_hour_ahead = [10, 80, 90, 40, 50, 85, 100, 110];
        let quiet_and_corrected = [10, 5010, 5000, 9000];
        let cases: [(&[i64], i64, _); 20] = [
            (&right, 9, Ok(None)),
            (&right, 10, Ok(Some(0))),
            (&right, YEAR, Ok(Some(2))),
            (&right, 3 * YEAR, Ok(Some(3))),
            (&in_1970, 5, Ok(None)),
            (&in_1970, 15, Ok(Some(0))),
            (&in_1970, 30, Err(Skipped(2))),
            (&in_1970, 45, Ok(Some(3))),
            (&in_1970[..3], 15, Ok(Some(0))),
            (&in_1970[2..], 30, Err(Skipped(0))),
            (&a_year_ahead, 30, Err(Skipped(1))),
            (&a_year_ahead, 45, Ok(Some(3))),
            (&a_year_ahead, 60, Ok(Some(4))),
            (&an_hour_ahead, 20, Err(Skipped(0))),
            (&an_hour_ahead, 82, Err(Twice(1, 4))),
            (&an_hour_ahead, 105, Ok(Some(6))),
            (&quiet_and_corrected, 3000, Ok(Some(0))),
            (&quiet_and_corrected, 4995, Err(Skipped(0))),
            (&quiet_and_corrected, 8000, Ok(Some(2))),
            (&quiet_and_corrected[..3], 8000, Ok(Some(2))),
        ];
        for (times, time, expected) in cases {
            assert_eq!(find(times, time), expected, "{time} in {times:?}");
        }
    }
}
