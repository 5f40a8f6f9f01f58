//! A state of the cluster as users name it: by its revision and its time.

use std::fmt;
use std::time::{Duration, Instant, SystemTime};

use etcd_proto::backuppb::{Point, Record};

/// The end of the year 9999, after which RFC 3339 has no times.
const LAST_MICROS: i64 = 253_402_300_799_999_999;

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
    /// The index of its entry in the log. Leases, users and roles change without a new revision.
    pub index: u64,
}

impl Moment {
    pub(crate) fn of(Point { revision, time_micros, index, .. }: Point) -> Moment {
        Moment { revision, time_micros, index }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "revision {} ({})", self.revision, format_time(self.time_micros))
    }
}

/// A Unix time in microseconds, as in RFC 3339.
pub fn format_time(micros: i64) -> impl fmt::Display {
    let since_epoch = Duration::from_micros(micros.clamp(0, LAST_MICROS).unsigned_abs());
    humantime::format_rfc3339_micros(SystemTime::UNIX_EPOCH + since_epoch)
}

/// The Unix time of this machine, as commands and archives record it.
pub fn now_micros() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as i64)
}

/// Replaces an unknown time by the present. That is never too early, so a restore to a time has no
/// change from after it.
pub(crate) fn known_time(time_micros: i64) -> i64 {
    if time_micros == 0 { now_micros() } else { time_micros }
}

/// A past Unix time on the monotonic clock.
pub(crate) fn instant_of(time_micros: i64) -> Instant {
    let (age, now) = (now_micros().saturating_sub(time_micros).max(0), Instant::now());
    now.checked_sub(Duration::from_micros(age.unsigned_abs())).unwrap_or(now)
}

/// The state after the command of a record.
pub(crate) fn point_after(&Record { revision, time_micros, index, .. }: &Record) -> Point {
    Point { index, revision, time_micros, ..Point::default() }
}

pub(crate) fn dated(point: Point) -> Point {
    Point { time_micros: known_time(point.time_micros), ..point }
}

pub(crate) fn is_clock_set_back(earlier_micros: i64, later_micros: i64) -> bool {
    earlier_micros.saturating_sub(later_micros) > MAX_SKEW_MICROS
}
