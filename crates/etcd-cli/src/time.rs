//! Times on the command line and in the output, as Unix time in microseconds.

use chrono::{DateTime, Local, NaiveDateTime, SecondsFormat, Utc};

use crate::{Failure, ParsedArgs, print_error, quote};

/// Reads a flag with a time in the past, and says on stderr how it was read.
pub fn of_flag(args: &ParsedArgs, name: &str) -> Result<i64, Failure> {
    let (text, now) = (args.text(name), Utc::now().timestamp_micros());
    let bad = |why: &str| Failure::bad_arguments(format!("--{name} {} {why}", quote(&text)));
    let time = parse(&text, now).map_err(bad)?;
    if time > now {
        return Err(bad(&format!("is {}, which is in the future", format(time))));
    }
    print_error(&format!("--{name} {} is {}\n", quote(&text), format(time)));
    Ok(time)
}

/// The time in UTC. It can be given to a flag again.
pub fn format(micros: i64) -> String {
    let time = DateTime::from_timestamp_micros(micros).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Micros, true)
}

fn parse(text: &str, now: i64) -> Result<i64, &'static str> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u16>().ok());
    let age = days.map_or_else(|| text.to_owned(), |days| format!("{}h", u32::from(days) * 24));
    if let Ok(nanos) = etcd_config::duration::parse(&age) {
        return Ok(now - nanos / 1000);
    }
    if let Ok(time) = text.parse::<DateTime<Utc>>() {
        return Ok(time.timestamp_micros());
    }
    let complete = |end| format!("{}{end}", text.replace(' ', "T")).parse::<NaiveDateTime>().ok();
    let local = ["", ":00", "T00:00:00"].into_iter().find_map(complete);
    let local =
        local.ok_or("is no time: write 10m, 2d, '2026-12-28 09:41' or 2026-12-28T09:41:07Z")?;
    let time = local.and_local_timezone(Local).single();
    Ok(time
        .ok_or("falls into a change of the clocks: add a zone, such as +01:00")?
        .timestamp_micros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_times_are_read_and_a_revision_is_not() {
        let check = |text| parse(text, 1_000_000_000_000_000).map(format);
        assert_eq!(check("1m40s").unwrap(), "2001-09-09T01:45:00.000000Z");
        assert_eq!(check("2d").unwrap(), "2001-09-07T01:46:40.000000Z");
        assert_eq!(check("2001-02-03 04:05:06.5+01:00").unwrap(), "2001-02-03T03:05:06.500000Z");
        assert_eq!(check("2001-02-03").unwrap(), check("2001-02-03 00:00").unwrap());
        assert!(check("81234").is_err() && check("").is_err());
    }
}
