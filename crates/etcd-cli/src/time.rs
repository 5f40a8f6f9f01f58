//! Times on the command line and in the output, as Unix time in microseconds.

mod age;
mod date_time;
mod zone;
#[cfg(test)]
mod tests;

use etcd_input::quote;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::{Failure, ParsedArgs, print_error};

const ADVICE: &str =
    "is no time: write 10m, '2 hours ago', 09:41, '2026-12-28 09:41' or 2026-12-28T09:41:07Z";

/// Reads a flag with a time in the past, and says on stderr how it was read.
pub fn of_flag(args: &ParsedArgs, name: &str) -> Result<i64, Failure> {
    let time = read_flag(args, name)?;
    print_error(&format!("--{name} {} is {}\n", quote(args.text(name)), format(time)));
    Ok(time)
}

/// Reads a flag with a time in the past.
pub fn read_flag(args: &ParsedArgs, name: &str) -> Result<i64, Failure> {
    args.check_once(&[name])?;
    let (text, now) = (args.text(name), Timestamp::now());
    let bad = |why: &str| Failure::bad_arguments(format!("--{name} {} {why}", quote(&text)));
    let time = parse(&text, now, &zone::local()).map_err(|why| bad(&why))?;
    if time > now.as_microsecond() {
        return Err(bad(&format!("is {}, which is in the future", format(time))));
    }
    Ok(time)
}

/// The microseconds of a text that [`read_flag`] takes as an age.
pub fn as_age(text: &str) -> Option<i64> {
    age::parse(text.trim()).ok().flatten()
}

/// The time in UTC. It can be given to a flag again.
pub fn format(micros: i64) -> String {
    format!("{:.6}", Timestamp::from_microsecond(micros).unwrap_or_default())
}

/// The error completes a sentence that starts with the text.
fn parse(text: &str, now: Timestamp, local: &TimeZone) -> Result<i64, String> {
    let text = text.trim();
    if let Some(seconds) = text.strip_prefix('@') {
        // With more digits they are milliseconds.
        let is_short = seconds.split('.').next().is_some_and(|whole| whole.len() <= 10)
            && seconds.bytes().all(|it| it.is_ascii_digit() || it == b'.');
        let nanos = etcd_config::duration::parse(&format!("{seconds}s")).ok().filter(|_| is_short);
        return nanos.map(|it| it / 1000).ok_or_else(|| "is no Unix time in seconds".to_owned());
    }
    if text != "0" && text.parse::<u64>().is_ok() {
        return Err(format!(
            "is no time, but a bare number: write {text}m for minutes or @{text} for Unix seconds, \
             or use the flag for a revision"
        ));
    }
    match age::parse(text)? {
        Some(micros) => Ok(now.as_microsecond().saturating_sub(micros)),
        None => date_time::parse(text, now, local).map(Timestamp::as_microsecond),
    }
}

/// Each part of a time must be valid, and may be given only once.
fn set<T>(part: &mut Option<T>, value: Option<T>) -> Result<(), String> {
    match (part.is_none(), value) {
        (true, Some(value)) => {
            *part = Some(value);
            Ok(())
        }
        _ => Err(ADVICE.to_owned()),
    }
}
