//! A state of the cluster as users name it: by its revision and its time.

use std::fmt;

use chrono::{DateTime, SecondsFormat, Utc};
use etcd_proto::backuppb::Point;

/// A larger step back in time means that a clock was wrong, before or after it.
const MAX_SKEW_MICROS: i64 = 60_000_000;

/// The state after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moment {
    /// The revision.
    pub revision: i64,
    /// The Unix time of the command.
    pub time_micros: i64,
}

impl Moment {
    pub(crate) fn of(Point { revision, time_micros, .. }: Point) -> Moment {
        Moment { revision, time_micros }
    }

    /// The time in UTC, by RFC 3339.
    pub fn time(&self) -> String {
        let time = DateTime::from_timestamp_micros(self.time_micros).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::Micros, true)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "revision {} ({})", self.revision, self.time())
    }
}

pub(crate) fn now_micros() -> i64 {
    Utc::now().timestamp_micros()
}

/// Replaces an unknown time by the present. That is never too early, so a restore to a time has no
/// change from after it.
pub(crate) fn known_time(time_micros: i64) -> i64 {
    if time_micros == 0 { now_micros() } else { time_micros }
}

pub(crate) fn dated(point: Point) -> Point {
    Point { time_micros: known_time(point.time_micros), ..point }
}

pub(crate) fn is_clock_set_back(earlier_micros: i64, later_micros: i64) -> bool {
    earlier_micros.saturating_sub(later_micros) > MAX_SKEW_MICROS
}
