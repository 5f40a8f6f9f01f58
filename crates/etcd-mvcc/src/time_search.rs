//! Decides which state a time means, although the clock that dated the states may have jumped.

use std::fmt;
use std::ops::Range;

use etcd_proto::backuppb::Point;

use crate::clock_jumps::{ClockJumps, MAX_SKEW_MICROS, Position, position};

/// A clock that was set back may have been right, so it still counts for as long as the step, but at most for this.
const MAX_DOUBT_MICROS: i64 = 24 * 3600 * 1_000_000;
const FIRST: Position = (i64::MIN, 0);
const LAST: Position = (i64::MAX, u64::MAX);

/// Jumps divide a history into periods, each with a clock of its own. A time is read by the latest clock, and
/// by each earlier one that has shown it, or else by the one that has jumped over it. All must give one state.
#[derive(Debug)]
pub struct TimeSearch {
    /// The first is by the latest clock.
    readings: Vec<Reading>,
    /// Whether forgotten jumps may lie between that reading and the latest clock.
    is_forgotten: bool,
    /// The time at which the oldest period has begun with an empty store, if that is known.
    start_micros: Option<i64>,
}

/// A moment of the history: a period, and a time on the clock of that period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    after: Position,
    until: Position,
    time_micros: i64,
}

/// The states between two jumps.
struct Period {
    after: Position,
    until: Position,
    times: Range<i64>,
    /// How long after `times` its clock still counts.
    doubt_micros: i64,
    /// How far the latest clock is ahead of its clock.
    lag_micros: i64,
    /// The times that the jump after it has skipped, if nobody has measured that. It may lie anywhere in them.
    skipped: Range<i64>,
}

/// How far back the states reach that a search can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownStates {
    /// A moment before the oldest one lies before the cluster had data, so no time means it.
    All,
    /// Older ones are compacted, have expired or have no time, and a time may mean one of those.
    Recent,
}

/// The clocks disagree on the state that a time means.
#[derive(Debug, Clone, PartialEq)]
pub struct UnclearTime {
    by_latest: Option<Point>,
    by_earlier: Vec<Point>,
    /// Whether an earlier clock also gives a state that is no longer known.
    has_lost_state: bool,
    is_after_jumps: bool,
}

impl TimeSearch {
    /// A search for this Unix time.
    pub fn new(jumps: &ClockJumps, time_micros: i64) -> TimeSearch {
        let periods = periods(jumps);
        let counts = |it: &&Period| {
            (it.times.start..it.times.end.saturating_add(it.doubt_micros)).contains(&time_micros)
        };
        let mut clocks = Vec::from_iter(periods.iter().filter(counts));
        if clocks.is_empty() {
            let ended = periods.iter().filter(|it| it.times.end <= time_micros);
            clocks.extend(ended.max_by_key(|it| it.times.end));
        }
        let lags = clocks.iter().map(|it| it.lag_micros).filter(|lag| *lag != 0);
        let read = |lag: i64| Reading::new(&periods, time_micros.saturating_add(lag));
        let mut readings = Vec::from_iter([0].into_iter().chain(lags).map(read));
        if !periods.iter().any(|it| it.times.contains(&time_micros)) {
            for period in periods.iter().filter(|it| it.skipped.contains(&time_micros)) {
                readings.extend([i64::MIN, i64::MAX].map(|time| Reading::within(period, time)));
            }
        }
        let is_forgotten = jumps.is_full() && readings[0].after == FIRST;
        let start_micros = jumps.start_micros.filter(|_| !jumps.is_full());
        TimeSearch { readings, is_forgotten, start_micros }
    }

    /// The moments that the time may mean. The first is by the latest clock.
    pub fn readings(&self) -> &[Reading] {
        &self.readings
    }

    /// Takes the newest state that each reading [has passed](Reading::has_passed), and returns the state at the
    /// time. `None` stands for a moment before the oldest known state.
    ///
    /// # Errors
    /// The states differ, also if only one of them is still known.
    pub fn finish(
        &self,
        states: &[Option<Point>],
        known: KnownStates,
    ) -> Result<Option<Point>, UnclearTime> {
        let by_latest = states[0].filter(|_| !self.is_forgotten);
        let mut by_earlier = Vec::from_iter(states.iter().flatten().copied());
        by_earlier.retain(|it| by_latest.map(position) != Some(position(*it)));
        by_earlier.sort_by_key(|it| position(*it));
        by_earlier.dedup_by_key(|it| position(*it));
        let mut found = self.readings.iter().zip(states);
        let has_lost_state = known == KnownStates::Recent
            && by_latest.is_some()
            && found.any(|(reading, state)| state.is_none() && !self.is_before_start(reading));
        if by_earlier.is_empty() && !has_lost_state {
            return Ok(by_latest);
        }
        let is_after_jumps = self.readings[0].until == LAST;
        Err(UnclearTime { by_latest, by_earlier, has_lost_state, is_after_jumps })
    }

    /// Whether the cluster did not exist yet at that moment, so that no compaction has removed its state.
    fn is_before_start(&self, reading: &Reading) -> bool {
        reading.after == FIRST && self.start_micros.is_some_and(|it| reading.time_micros < it)
    }
}

/// The periods, the newest first.
fn periods(jumps: &ClockJumps) -> Vec<Period> {
    let times = i64::MIN..i64::MAX;
    let mut period =
        Period { after: FIRST, until: LAST, times, doubt_micros: 0, lag_micros: 0, skipped: 0..0 };
    let mut periods = Vec::new();
    for jump in jumps.all.iter().rev() {
        let length = jump.to_micros.saturating_sub(jump.from_micros);
        let lag_micros = period.lag_micros.saturating_add(length);
        // A pause hides a part of a step back, so later jumps seem to overshoot when they only take it back.
        let is_taken_back = !jump.is_measured && length < 0 && lag_micros > 0;
        let is_same_clock = is_taken_back || lag_micros.saturating_abs() <= MAX_SKEW_MICROS;
        let earlier = Period {
            after: FIRST,
            until: jump.position(),
            times: i64::MIN..jump.from_micros,
            doubt_micros: length.saturating_neg().clamp(0, MAX_DOUBT_MICROS),
            lag_micros: if is_same_clock { 0 } else { lag_micros },
            skipped: if jump.is_measured { 0..0 } else { jump.from_micros..jump.to_micros },
        };
        period.after = jump.position();
        period.times.start = jump.to_micros;
        periods.push(std::mem::replace(&mut period, earlier));
    }
    periods.push(period);
    periods
}

impl Reading {
    /// The moment at which the latest clock would have shown a time.
    fn new(periods: &[Period], time_micros: i64) -> Reading {
        let own_time = |period: &Period| time_micros.saturating_sub(period.lag_micros);
        let period = periods.iter().find(|it| it.times.start <= own_time(it));
        let period = period.expect("the oldest period has no start");
        Reading::within(period, own_time(period))
    }

    fn within(period: &Period, time_micros: i64) -> Reading {
        Reading { after: period.after, until: period.until, time_micros }
    }

    /// Whether a state was reached by this moment. That holds for all states up to one, and for no later one.
    pub fn has_passed(&self, state: Point) -> bool {
        position(state) <= self.after
            || position(state) <= self.until && state.time_micros <= self.time_micros
    }
}

impl UnclearTime {
    /// Whether a longer history could name a state that this one lacks.
    pub fn lacks_state(&self) -> bool {
        self.has_lost_state || self.by_latest.is_none()
    }

    /// The revision, if the time was counted back from the present and the clock has not jumped since.
    pub fn revision_for_age(&self) -> Option<i64> {
        self.by_latest.filter(|_| self.is_after_jumps).map(|state| state.revision)
    }
}

impl fmt::Display for UnclearTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Leases, users and roles change without a new revision.
        let name = |state: &Point| {
            let all = self.by_latest.iter().chain(&self.by_earlier);
            match all.filter(|it| it.revision == state.revision).count() {
                1 => format!("revision {}", state.revision),
                _ => format!("revision {} at index {}", state.revision, state.index),
            }
        };
        let lost = self.has_lost_state.then(|| "an unknown revision".to_owned());
        write!(
            f,
            "the leader's clock has jumped, so this time is doubtful: it means {} by the latest clock, \
             and {} by an earlier one. Give a revision instead of the time",
            self.by_latest.as_ref().map_or("no known revision".to_owned(), name),
            Vec::from_iter(lost.into_iter().chain(self.by_earlier.iter().map(name))).join(" or ")
        )
    }
}

impl std::error::Error for UnclearTime {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ClockJump;

    const MINUTE: i64 = 60_000_000;
    const YEAR: i64 = 365 * 24 * 60;
    const EPOCH: i64 = 58 * YEAR;

    /// A history with a revision in each minute. Its clock is ahead by the offset of that minute.
    struct History {
        states: Vec<Point>,
        jumps: ClockJumps,
    }

    impl History {
        /// Takes periods, each with its minutes and its offset.
        fn new(periods: &[(usize, i64)], is_measured: bool) -> History {
            let mut history = History { states: Vec::new(), jumps: ClockJumps::default() };
            let offsets = periods.iter().flat_map(|(minutes, offset)| vec![*offset; *minutes]);
            for (revision, offset) in (0..).zip(offsets) {
                let time_micros = (EPOCH + revision + offset) * MINUTE;
                let state = Point { revision, time_micros, ..Point::default() };
                if let Some(&last) = history.states.last() {
                    let before = Point { time_micros: last.time_micros + MINUTE, ..last };
                    if is_measured && before.time_micros != time_micros {
                        history.jumps.add(ClockJump::measured(before, time_micros));
                    }
                    history.jumps.infer(last, state);
                }
                history.jumps.start_micros.get_or_insert(time_micros);
                history.states.push(state);
            }
            history
        }

        /// The revision, or the candidates with that of the latest clock first.
        fn find(&self, minute: i64) -> Result<Option<i64>, Vec<i64>> {
            let search = TimeSearch::new(&self.jumps, (EPOCH + minute) * MINUTE + MINUTE / 2);
            let state = |it: &Reading| self.states.iter().copied().rfind(|at| it.has_passed(*at));
            let states = Vec::from_iter(search.readings().iter().map(state));
            let is_compacted = self.states[0].revision > 0;
            let known = if is_compacted { KnownStates::Recent } else { KnownStates::All };
            match search.finish(&states, known) {
                Ok(state) => Ok(state.map(|it| it.revision)),
                Err(it) => {
                    Err(it.by_latest.iter().chain(&it.by_earlier).map(|it| it.revision).collect())
                }
            }
        }
    }

    #[test]
    fn a_time_means_one_state_or_is_refused() {
        let right = [(100, 0)];
        let behind_for_a_while = [(20, 0), (30, -4), (20, 0)];
        let behind_at_first = [(90, -60), (20, 0)];
        let ahead_at_first = [(20, 10), (40, 0)];
        let in_1970 = [(20, 0), (5, -57 * YEAR), (20, 0)];
        let a_year_ahead_at_first = [(5, YEAR), (20, 0)];
        let cases: [(&[_], i64, _); 16] = [
            (&right, -1, Ok(None)),
            (&right, 50, Ok(Some(50))),
            (&right, YEAR, Ok(Some(99))),
            (&behind_for_a_while, 10, Ok(Some(10))),
            (&behind_for_a_while, 18, Err(vec![18, 22])),
            (&behind_for_a_while, 35, Err(vec![35, 39])),
            (&behind_for_a_while, 50, Ok(Some(50))),
            (&behind_at_first, 10, Err(vec![10, 70])),
            (&behind_at_first, 80, Err(vec![80, 109])),
            (&behind_at_first, 90, Ok(Some(90))),
            (&ahead_at_first, 25, Err(vec![25, 15])),
            (&ahead_at_first, 40, Ok(Some(40))),
            (&in_1970, 15, Ok(Some(15))),
            (&in_1970, 22, Ok(Some(22))),
            (&in_1970, 30, Ok(Some(30))),
            (&a_year_ahead_at_first, 10, Ok(Some(10))),
        ];
        for (periods, minute, expected) in cases {
            assert_eq!(History::new(periods, true).find(minute), expected, "{minute} {periods:?}");
        }
    }

    #[test]
    fn jumps_that_nobody_has_measured_show_in_the_times() {
        let in_1970 = History::new(&[(20, 0), (5, -57 * YEAR), (20, 0)], false);
        assert_eq!([15, 30].map(|minute| in_1970.find(minute)), [Ok(Some(15)), Ok(Some(30))]);
        assert_eq!(in_1970.find(22), Err(vec![21, 19, 24]));
        // The correction looks like a pause.
        let behind = History::new(&[(20, 0), (5, -60), (200, 0)], false);
        assert!(behind.find(22).is_err());
        assert_eq!(behind.find(100), Ok(Some(100)));
    }

    #[test]
    fn a_time_before_forgotten_jumps_is_refused() {
        let history = History::new(&[[(5, 0), (5, 1000)]; 20].concat()[..39], true);
        assert!(history.find(2).is_err());
        assert_eq!(history.find(192), Ok(Some(192)));
    }

    #[test]
    fn a_compaction_leaves_the_times_alone_that_only_one_clock_has_shown() {
        let mut history = History::new(&[(20, 10), (40, 0)], true);
        history.states.drain(..22);
        assert_eq!([25, 40].map(|minute| history.find(minute)), [Err(vec![25]), Ok(Some(40))]);
    }

    #[test]
    fn a_compaction_leaves_the_times_alone_that_lie_before_the_first_clocks_start() {
        let mut history = History::new(&[(5, 1000), (40, 0)], true);
        history.states.drain(..10);
        assert_eq!(history.find(20), Ok(Some(20)));
        // Release 0.2.0 has recorded no start, so that clock may have shown any earlier time.
        history.jumps.start_micros = None;
        assert_eq!(history.find(20), Err(vec![20]));
    }

    proptest! {
        #[test]
        fn no_compaction_makes_a_doubtful_time_mean_a_state(
            periods in prop::collection::vec((1..20_usize, -30..30_i64), 1..6),
            compacted in any::<prop::sample::Index>(),
        ) {
            let mut history = History::new(&periods, true);
            let mut doubtful = Vec::from_iter(-30..130);
            doubtful.retain(|minute| history.find(*minute).is_err());
            history.states.drain(..compacted.index(history.states.len()));
            for minute in doubtful {
                prop_assert_eq!(history.find(minute).ok().flatten(), None, "{}", minute);
            }
        }

        #[test]
        fn once_the_clock_is_right_no_time_means_another_state(
            mut periods in prop::collection::vec((1..20_usize, -30..30_i64), 0..6),
        ) {
            periods.push((5, 0));
            let history = History::new(&periods, true);
            for minute in 0..history.states.len() as i64 {
                let first = history.find(minute).unwrap_or_else(|all| Some(all[0]));
                prop_assert_eq!(first, Some(minute));
            }
        }
    }
}
