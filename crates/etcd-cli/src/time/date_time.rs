//! Dates and times of day, as people and their programs write them. Each word is known by its form,
//! so their order does not matter.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

use super::age::take;
use super::zone::Zone;
use super::{ADVICE, set};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

#[derive(Default)]
struct Parts {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// From 1 on.
    weekday: Option<i8>,
    is_yesterday: Option<bool>,
    time: Option<Time>,
    is_afternoon: Option<bool>,
    zone: Zone,
}

pub(super) fn parse(text: &str, now: Timestamp, local: &TimeZone) -> Result<Timestamp, String> {
    let mut parts = Parts::default();
    // Go prints its monotonic clock as `m=+0.5`.
    for word in separate(text).split_whitespace().filter(|it| *it != "at" && !it.starts_with("m="))
    {
        parts.add(word)?;
    }
    let zone = parts.zone.resolve(local)?;
    let date = parts.date(zone.to_datetime(now).date())?;
    if parts.weekday.is_some_and(|it| it != date.weekday().to_monday_one_offset()) {
        return Err(format!("names another weekday than {date} has"));
    }
    parts.zone.timestamp(date.to_datetime(parts.time().ok_or(ADVICE)?), &zone)
}

/// Puts spaces in place of the `T` of ISO 8601, of brackets, and of commas that begin no fraction.
fn separate(text: &str) -> String {
    let chars = Vec::from_iter(text.chars());
    let is_digit = |at: usize| chars.get(at).is_some_and(char::is_ascii_digit);
    let separated = chars.iter().enumerate().map(|(at, char)| {
        let is_within = is_digit(at.wrapping_sub(1)) && is_digit(at + 1);
        match char {
            ',' if is_within && chars[..at].contains(&':') => '.',
            'T' | 't' | '_' if is_within => ' ',
            ',' | '[' | ']' | '(' | ')' => ' ',
            other => *other,
        }
    });
    separated.collect()
}

impl Parts {
    fn add(&mut self, word: &str) -> Result<(), String> {
        let lower = word.to_lowercase();
        let position = |names: &[&str]| {
            let mut numbered = (1..).zip(names).filter(|_| lower.len() >= 3);
            numbered.find(|(_, name)| name.starts_with(&lower)).map(|(number, _)| number)
        };
        if word.starts_with(|it: char| it.is_ascii_digit()) {
            self.add_number(word)
        } else if let Some(month) = position(&MONTHS) {
            set(&mut self.month, Some(month))
        } else if let Some(weekday) = position(&WEEKDAYS) {
            set(&mut self.weekday, Some(weekday))
        } else {
            match &*lower {
                "today" | "yesterday" => set(&mut self.is_yesterday, Some(lower != "today")),
                "am" | "a.m." | "pm" | "p.m." => {
                    set(&mut self.is_afternoon, Some(lower.starts_with('p')))
                }
                _ => self.zone.add(word),
            }
        }
    }

    fn add_number(&mut self, word: &str) -> Result<(), String> {
        let (digits, rest) = take(word, |it| it.is_ascii_digit());
        let is_hour = ["am", "pm"].contains(&&*rest.to_lowercase());
        let is_basic_time =
            matches!(digits.len(), 4 | 6) && self.year.is_some() && self.day.is_some();
        if rest.starts_with(':') || is_hour || is_basic_time {
            let (time, rest) = take(word, |it| it.is_ascii_digit() || ":.".contains(it));
            let padding = if digits.len() == 1 { "0" } else { "" };
            set(&mut self.time, format!("T{padding}{time}").parse().ok())?;
            return if rest.is_empty() { Ok(()) } else { self.add(rest) };
        }
        let fields = Vec::from_iter(word.split(['-', '/', '.']));
        let [year, month, day] = match fields[..] {
            [day] if day.len() <= 2 => return set(&mut self.day, day.parse().ok()),
            [year] if year.len() == 4 && year >= "1970" => {
                return set(&mut self.year, year.parse().ok());
            }
            [_] if digits.len() == 8 && rest.is_empty() => [&word[..4], &word[4..6], &word[6..]],
            [year, month, day] if year.len() == 4 => [year, month, day],
            [day, month, year] if year.len() == 4 && word.contains('.') => [year, month, day],
            [_, _, _] => {
                return Err(
                    "has an ambiguous date: begin with a year of four digits, as in 2026-12-28"
                        .into(),
                );
            }
            _ => return Err(ADVICE.to_owned()),
        };
        set(&mut self.year, year.parse().ok())?;
        set(&mut self.month, month.parse().ok())?;
        set(&mut self.day, day.parse().ok())
    }

    fn date(&self, today: Date) -> Result<Date, String> {
        let date = match (self.year, self.month, self.day, self.is_yesterday) {
            (None, None, None, Some(true)) => today.yesterday(),
            (None, None, None, is_named) if is_named.is_some() || self.time.is_some() => Ok(today),
            (year, Some(month), Some(day), None) => {
                // A date without a year, as logs write it, means its most recent occurrence.
                let is_ahead = (month, day) > (today.month(), today.day());
                Date::new(year.unwrap_or(today.year() - i16::from(is_ahead)), month, day)
            }
            _ => return Err(ADVICE.to_owned()),
        };
        date.map_err(|_| "has a date that does not exist".to_owned())
    }

    fn time(&self) -> Option<Time> {
        let Some(is_afternoon) = self.is_afternoon else {
            return Some(self.time.unwrap_or_default());
        };
        let time = self.time.filter(|it| (1..=12).contains(&it.hour()))?;
        time.with().hour(time.hour() % 12 + 12 * i8::from(is_afternoon)).build().ok()
    }
}
