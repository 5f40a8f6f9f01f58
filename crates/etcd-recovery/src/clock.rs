//! The revision after a bump. An earlier recovery may have left no trace, so only the time can tell a revision that no
//! client has seen: each recovery begins at the clock's revision, and no cluster keeps writing faster than that grows.

/// The Unix time at which the year 2026 begins.
const EPOCH_MICROS: i64 = 1_767_225_600_000_000;
/// This allows for 100,000 writes a second on average, and stays within 14 digits until 2057.
const MICROS_PER_REVISION: i64 = 10;
/// Lua clients such as APISIX send numbers with 14 digits, and round longer ones.
pub(crate) const MAX_SHORT_REVISION: i64 = 99_999_999_999_999;
/// The average length of a year.
const YEAR_MICROS: i64 = 31_556_952_000_000;
const UNIX_EPOCH_YEAR: i64 = 1970;

/// The revision for this Unix time. `None` if the clock is not ahead of the `highest` known one, or so far ahead that it
/// would lengthen revisions to over 14 digits.
///
/// Revisions must not fall. So once they have over 14 digits, as after some restores of release 0.2.0, it is the Unix
/// time in microseconds.
pub fn clock_revision(highest: i64, now_micros: i64) -> Option<i64> {
    let revision = match highest > MAX_SHORT_REVISION {
        true => now_micros,
        false => short_revision(now_micros)?,
    };
    (revision > highest).then_some(revision)
}

/// `None` before 2026 and after 2057.
pub(crate) fn short_revision(now_micros: i64) -> Option<i64> {
    let revision = now_micros.saturating_sub(EPOCH_MICROS) / MICROS_PER_REVISION;
    (1..=MAX_SHORT_REVISION).contains(&revision).then_some(revision)
}

/// The year of a Unix time, give or take a day.
pub(crate) fn year(micros: i64) -> i64 {
    UNIX_EPOCH_YEAR + micros.div_euclid(YEAR_MICROS)
}
