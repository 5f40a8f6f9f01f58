//! The zone of a time: an offset, a name such as `Europe/Berlin`, or an abbreviation.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::{ADVICE, set};

/// Abbreviations that mean one offset, in hours. `CST`, `IST` and `BST` each mean several.
const ABBREVIATIONS: [(&[&str], i8); 14] = [
    (&["PST"], -8),
    (&["PDT", "MST"], -7),
    (&["MDT"], -6),
    (&["EST"], -5),
    (&["EDT"], -4),
    (&["Z", "UT", "UTC", "GMT", "WET"], 0),
    (&["CET", "WEST"], 1),
    (&["CEST", "EET"], 2),
    (&["EEST", "MSK"], 3),
    (&["HKT", "SGT", "AWST"], 8),
    (&["JST", "KST"], 9),
    (&["AEST"], 10),
    (&["AEDT"], 11),
    (&["NZST"], 12),
];

/// An offset counts before a name, which Go and RFC 9557 write beside it.
#[derive(Default)]
pub(super) struct Zone {
    offset: Option<Offset>,
    name: Option<String>,
    abbreviation: Option<String>,
}

impl Zone {
    pub(super) fn add(&mut self, word: &str) -> Result<(), String> {
        let upper = word.to_uppercase();
        let signed = ["UTC", "GMT"].iter().find_map(|it| upper.strip_prefix(it)).unwrap_or(&upper);
        if signed.starts_with(['+', '-']) {
            // Go repeats the offset of a zone without an abbreviation.
            let offset = parse_offset(signed);
            self.offset.take_if(|earlier| Some(*earlier) == offset);
            set(&mut self.offset, offset)
        } else if word.contains('/') {
            set(&mut self.name, Some(word.to_owned()))
        } else {
            let is_one = word.len() <= 5 && word.bytes().all(|it| it.is_ascii_uppercase())
                || hours_of(&upper).is_some();
            set(&mut self.abbreviation, is_one.then_some(upper))
        }
    }

    /// The zone in which the time is read.
    pub(super) fn resolve(&self, local: &TimeZone) -> Result<TimeZone, String> {
        let zone = match (self.fixed_offset(), &self.name) {
            (Some(offset), _) => return Ok(TimeZone::fixed(offset)),
            (_, Some(name)) => TimeZone::get(name).map_err(|_| unknown(name))?,
            _ => local.clone(),
        };
        match &self.abbreviation {
            Some(abbreviation) if !is_used_in(&zone, abbreviation) => {
                let offset = hours_of(abbreviation).and_then(|it| Offset::from_hours(it).ok());
                offset.map(TimeZone::fixed).ok_or_else(|| unknown(abbreviation))
            }
            _ if zone.is_unknown() => {
                Err("is local, but the zone in TZ is unknown: add an offset, such as +01:00"
                    .to_owned())
            }
            _ => Ok(zone),
        }
    }

    /// The explicit offset, or zero for a name of UTC. Such a name never means the local zone,
    /// although `TZ=UTC-3` calls that zone UTC too.
    fn fixed_offset(&self) -> Option<Offset> {
        let is_utc = matches!(self.abbreviation.as_deref(), Some("Z" | "UT" | "UTC" | "GMT"));
        self.offset.or(is_utc.then_some(Offset::UTC))
    }

    pub(super) fn timestamp(&self, time: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
        let found = zone.to_ambiguous_timestamp(time);
        let candidates = [found.earlier(), found.later()].into_iter().flatten();
        if let Some(name) = self.abbreviation.as_ref().filter(|it| is_used_in(zone, it)) {
            let mut named = candidates.filter(|it| zone.to_offset_info(*it).abbreviation() == name);
            let fixed = || Offset::from_hours(hours_of(name)?).ok()?.to_timestamp(time).ok();
            return named.next().or_else(fixed).ok_or_else(|| unknown(name));
        }
        match found.offset() {
            AmbiguousOffset::Fold { before, after } | AmbiguousOffset::Gap { before, after } => {
                let [before, after] =
                    [before, after].map(|it| format!("{time}{}", with_minutes(it)));
                Err(format!("falls into a change of the clocks: write {before} or {after}"))
            }
            _ => found.unambiguous().map_err(|_| ADVICE.to_owned()),
        }
    }
}

/// The zone of this machine: UTC if it has none, and the unknown zone if `TZ` is invalid.
pub(super) fn local() -> TimeZone {
    TimeZone::try_system().unwrap_or_else(|_| match std::env::var("TZ") {
        Ok(name) => {
            let name = name.trim_start_matches(':');
            TimeZone::get(name.strip_prefix("posix/").unwrap_or(name))
                .unwrap_or(TimeZone::unknown())
        }
        Err(_) => TimeZone::UTC,
    })
}

/// Whether a zone has this abbreviation in winter or in summer.
fn is_used_in(zone: &TimeZone, abbreviation: &str) -> bool {
    let now = Timestamp::now().as_second();
    let quarters = (0..4).flat_map(|it| Timestamp::from_second(now - it * 91 * 86_400));
    quarters.into_iter().any(|time| zone.to_offset_info(time).abbreviation() == abbreviation)
}

fn hours_of(abbreviation: &str) -> Option<i8> {
    ABBREVIATIONS.iter().find(|(names, _)| names.contains(&abbreviation)).map(|(_, hours)| *hours)
}

/// Reads `+1`, `+01`, `+0100` and `+01:00`.
fn parse_offset(text: &str) -> Option<Offset> {
    let digits = text[1..].replacen(':', "", 1);
    let (hours, minutes) = match (digits.len(), i32::from(digits.parse::<u16>().ok()?)) {
        _ if text.split_once(':').is_some_and(|(_, minutes)| minutes.len() != 2) => return None,
        (1 | 2, hours) => (hours, 0),
        (3 | 4, both) => (both / 100, both % 100),
        _ => return None,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    Offset::from_seconds(sign * (hours * 60 + minutes) * 60).ok().filter(|_| minutes < 60)
}

fn with_minutes(offset: Offset) -> String {
    let (sign, minutes) =
        (if offset.seconds() < 0 { '-' } else { '+' }, offset.seconds().abs() / 60);
    format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

fn unknown(zone: &str) -> String {
    format!("has the unknown or ambiguous zone {zone}: write an offset, such as +01:00")
}
