//! Times as people and programs write them, on 30 December 2026 in central Europe.

use super::*;

fn read(text: &str) -> Result<String, String> {
    let local = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    parse(text, "2026-12-30T12:00:00Z".parse().unwrap(), &local).map(format)
}

#[track_caller]
fn check(expected: &str, texts: &str) {
    for text in texts.split('|') {
        assert_eq!(read(text.trim()), Ok(expected.to_owned()), "{text}");
    }
}

#[test]
fn dates_and_times_are_read() {
    check(
        "2026-12-28T08:41:07.000000Z",
        "2026-12-28 09:41:07 | 2026-12-28T09:41:07 | 2026-12-28t08:41:07z | 2026-12-28T09:41:07+01
        | 2026-12-28T09:41:07+0100 | 2026-12-28 09:41:07 +01:00 | 2026-12-28 08:41:07 UTC
        | 2026-12-28 14:11:07+05:30 | 2026-12-28 03:41:07 EST | 2026-12-28 03:41:07-05:00
        | 2026-12-28T09:41:07+01:00[Europe/Berlin] | 20261228T084107Z | 2026/12/28 09:41:07
        | 28.12.2026 9:41:07 | Mon Dec 28 09:41:07 CET 2026 | Mon Dec 28 09:41:07 AM CET 2026
        | Mon 28 Dec 2026 09:41:07 AM CET | Mon, 28 Dec 2026 08:41:07 GMT | Dec 28 09:41:07
        | Mon 2026-12-28 09:41:07 CET | 2026-12-28 09:41:07 +0100 CET m=+0.000012
        | 2026-12-28 11:41:07 +0300 +03 | 2026-12-28 09:41:07 UTC+1 | 2026-12-28 10:41:07 CEST
        | December 28, 2026 at 9:41:07am | @1798447267
        | 2026-12-28T08:41:07Z[Europe/Berlin] | 2026-12-28 9:41:07 A.M. +01",
    );
    check(
        "2026-12-28T08:41:07.500000Z",
        "2026-12-28 09:41:07,5 | 2026-12-28T08:41:07.5Z | @1798447267.5",
    );
    check(
        "2026-12-28T08:41:00.000000Z",
        "2026-12-28T08:41Z | 2026-12-28 09:41 | 2026-12-28T09:41+01:00",
    );
    check("2026-12-30T08:41:00.000000Z", "09:41 | 9:41 | today 09:41 | 08:41Z | 9:41 am");
    check("2026-12-29T20:00:00.000000Z", "yesterday 21:00 | yesterday 9pm | 2026-12-29 9:00 PM");
    check("2026-12-29T23:00:00.000000Z", "2026-12-30 | today | 12:00 am");
    check("2025-12-31T08:41:00.000000Z", "Dec 31 09:41");
}

#[test]
fn ages_are_read() {
    check(
        "2026-12-30T10:00:00.000000Z",
        "2h | 120m | -2h | 2 hours ago | 2h ago | 1 hr 60 mins | 1.5h30m",
    );
    check("2026-12-29T12:00:00.000000Z", "1d | yesterday | a day ago | 86400s | 86400000ms");
    check("2026-12-29T00:00:00.000000Z", "1d12h | 1 day, 12 hours ago");
    check("2026-12-23T12:00:00.000000Z", "1w");
    check("2026-12-30T12:00:00.000000Z", "now | 0 | 0s");
}

#[test]
fn what_is_ambiguous_is_refused_by_name() {
    for (texts, reason) in [
        ("26-12-28 09:41|12/11/2026 09:41|28.12.26", "ambiguous date"),
        ("10M|2 months ago|1y", "ambiguous: write m"),
        ("2026-12-28 09:41 CST|2026-12-28 09:41 Mars/Olympus", "ambiguous zone"),
        ("81234|1798447267|20261228", "bare number"),
        ("@1798447267000|@10m", "in seconds"),
        ("Tue 2026-12-28", "weekday"),
        ("2026-02-30", "does not exist"),
        (
            "|ago|UTC|09:41 +1:3|Dec 28 0941|monday|10m later|25:00|09:41 10:41|13:00 pm|Dec 28 26 09:41|2026-12-28 ä|1€",
            "no time",
        ),
    ] {
        for text in texts.split('|') {
            assert!(read(text).is_err_and(|it| it.contains(reason)), "{text}: {:?}", read(text));
        }
    }
}

#[test]
fn the_advice_at_a_change_of_the_clocks_can_be_followed() {
    let error = read("2026-10-25 02:30").unwrap_err();
    let (first, second) = error.split_once("write ").unwrap().1.split_once(" or ").unwrap();
    check("2026-10-25T00:30:00.000000Z", &format!("{first}|2026-10-25 02:30 CEST"));
    check("2026-10-25T01:30:00.000000Z", &format!("{second}|2026-10-25 02:30 CET"));
}
