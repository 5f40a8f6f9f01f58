//! Ages, such as `1d12h` or `2 hours ago`.

const SECOND: f64 = 1e6;
const DAY: f64 = 86_400.0 * SECOND;
/// Each with its microseconds. A name of more than two letters may end with an `s`.
const UNITS: [(&[&str], f64); 8] = [
    (&["ns"], 0.001),
    (&["us", "µs", "μs"], 1.0),
    (&["ms"], 1000.0),
    (&["s", "sec", "second"], SECOND),
    (&["m", "min", "minute"], 60.0 * SECOND),
    (&["h", "hr", "hrs", "hour"], 3600.0 * SECOND),
    (&["d", "day"], DAY),
    (&["w", "wk", "week"], 7.0 * DAY),
];

/// The microseconds of an age; `None` if the text is none.
pub(super) fn parse(text: &str) -> Result<Option<i64>, String> {
    match &*text.to_lowercase() {
        "0" | "now" => return Ok(Some(0)),
        "yesterday" => return Ok(Some(DAY as i64)),
        _ => {}
    }
    let text = text.strip_suffix("ago").unwrap_or(text).trim_start_matches(['-', '+']);
    let one = ["a ", "an "].iter().find_map(|word| Some(format!("1 {}", text.strip_prefix(word)?)));
    let (mut rest, mut sum) = (one.as_deref().unwrap_or(text), None);
    while !rest.is_empty() {
        let (count, after) = take(rest, |it| it.is_ascii_digit() || it == '.');
        let (unit, after) = take(after.trim_start(), char::is_alphabetic);
        let Ok(count) = count.parse::<f64>() else { return Ok(None) };
        if matches!(unit.trim_end_matches('s'), "M" | "mo" | "month" | "y" | "year") {
            return Err(
                "is ambiguous: write m for minutes, and days for months or years".to_owned()
            );
        }
        let Some(micros) = micros_of(&unit.to_lowercase()) else { return Ok(None) };
        sum = Some(sum.unwrap_or(0.0) + count * micros);
        rest = after.trim_start_matches([' ', ',']);
    }
    Ok(sum.map(|sum| sum.round() as i64))
}

fn micros_of(unit: &str) -> Option<f64> {
    let singular = unit.strip_suffix('s').filter(|it| it.len() > 2).unwrap_or(unit);
    UNITS.iter().find(|(names, _)| names.contains(&singular)).map(|(_, micros)| *micros)
}

pub(super) fn take(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|it| !belongs(it)).unwrap_or(text.len()))
}
