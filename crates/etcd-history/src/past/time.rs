//! Finds the revision that a time on the command line means.

use std::time::SystemTime;

use etcd_cli::{Failure, ParsedArgs, time};
use etcd_console::Result;
use etcd_proto::historypb::RevisionAtRequest;

use crate::past::reader::PastReader;

/// Clocks that differ by no more than this count as the same.
const MAX_SKEW_MICROS: i64 = 2_000_000;
/// The start of the error for a time that the history does not have.
pub(crate) const UNKNOWN_REVISION: &str = "the revision at that time is unknown";

/// The value of a flag.
#[derive(Clone, Copy)]
pub(crate) struct GivenTime {
    time_micros: i64,
    /// Set if it was given as an age, which the member takes from the leader's clock.
    age_micros: Option<i64>,
}

/// A time on the leader's clock, and the revision then.
#[derive(Clone, Copy)]
pub(crate) struct Found {
    pub(crate) time_micros: i64,
    pub(crate) revision: i64,
    /// If not, the revision at that time may be a later one.
    pub(crate) is_exact: bool,
}

impl GivenTime {
    pub(crate) fn of_flag(args: &ParsedArgs, name: &str) -> Result<GivenTime> {
        let time_micros = time::read_flag(args, name)?;
        Ok(GivenTime { time_micros, age_micros: time::as_age(&args.text(name)) })
    }

    /// The last microsecond before it.
    pub(crate) fn just_before(self) -> GivenTime {
        let age_micros = self.age_micros.map(|age| age.saturating_add(1));
        GivenTime { time_micros: self.time_micros - 1, age_micros }
    }

    /// The revision at this time, unless it is doubtful. `flag` is the one by which the command takes a revision.
    pub(crate) async fn exactly(self, reader: &PastReader, flag: &str) -> Result<Found> {
        let (found, by_own_clock) = self.find(reader).await?;
        let name = |it: Found| match it.is_exact {
            true => format!("revision {}", it.revision),
            false => "no known revision".to_owned(),
        };
        if let Some(own) = by_own_clock.filter(|own| name(*own) != name(found)) {
            return Err(Failure::error(format!(
                "this machine's clock and the leader's differ by {}s, so this time is doubtful: it means {} \
                 by this machine's clock, and {} by the leader's. Give a revision or an age instead",
                own.time_micros.abs_diff(found.time_micros).div_ceil(1_000_000),
                name(own),
                name(found)
            )));
        }
        if !found.is_exact {
            return Err(Failure::error(format!(
                "{UNKNOWN_REVISION}: {} is compacted and in no archive, or has no \
                 time. Find one with `etcdctl history` and use {flag}, or use --from-snapshot",
                time::format(found.time_micros)
            )));
        }
        Ok(found)
    }

    /// What the time means on the leader's clock. If this machine's clock differs, either may be wrong, and the
    /// second result is what the time means on this one.
    pub(crate) async fn find(self, reader: &PastReader) -> Result<(Found, Option<Found>)> {
        let (found, leader_ahead_micros) = self.ask(reader).await?;
        if self.age_micros.is_some() || leader_ahead_micros.abs() <= MAX_SKEW_MICROS {
            return Ok((found, None));
        }
        let shifted = GivenTime { time_micros: self.time_micros + leader_ahead_micros, ..self };
        Ok((found, Some(shifted.ask(reader).await?.0)))
    }

    /// Also returns by how much the leader's clock is ahead at least.
    async fn ask(self, reader: &PastReader) -> Result<(Found, i64)> {
        let age_micros = self.age_micros.map_or(0, |age| age.max(1));
        let sent = now_micros();
        let response =
            reader.call(RevisionAtRequest { time_micros: self.time_micros, age_micros }).await?;
        let leader_micros = response.now_micros;
        let found = Found {
            time_micros: match age_micros {
                0 => self.time_micros,
                age => leader_micros.saturating_sub(age),
            },
            revision: response.revision,
            is_exact: response.exact,
        };
        Ok((found, leader_micros - leader_micros.max(sent).min(now_micros())))
    }
}

fn now_micros() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as i64)
}
