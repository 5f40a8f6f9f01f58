//! The `ts` field: `2006-01-02T15:04:05.000000-0700`, with `Z` for UTC.

use chrono::{DateTime, FixedOffset};

/// Formats a time as in etcd's log lines.
pub(crate) fn timestamp(time: DateTime<FixedOffset>) -> String {
    let layout = match time.offset().local_minus_utc() {
        0 => "%Y-%m-%dT%H:%M:%S%.6fZ",
        _ => "%Y-%m-%dT%H:%M:%S%.6f%z",
    };
    time.format(layout).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_six_decimals_and_its_offset() {
        let format = |text| timestamp(DateTime::parse_from_rfc3339(text).expect("a time"));
        assert_eq!(format("2023-11-14T22:13:20.12+00:00"), "2023-11-14T22:13:20.120000Z");
        assert_eq!(format("2023-11-14T22:13:20-03:30"), "2023-11-14T22:13:20.000000-0330");
    }
}
