//! Numbers of bytes with a unit, such as `700MiB`, `4Gi` or `1GB`.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

pub(crate) const ADVICE: &str =
    "write a whole number of bytes, or one with a unit such as 700MiB or 4GB";

pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let invalid = || format!("invalid size {text:?}");
    let factor: u64 = match unit.strip_suffix('B').unwrap_or(unit).trim_start() {
        "" => 1,
        "k" | "K" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => return Err(invalid()),
    };
    number.parse().ok().and_then(|number| factor.checked_mul(number)).ok_or_else(invalid)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    parse(&String::deserialize(deserializer)?)
        .map_err(|error| D::Error::custom(format!("{error}: {ADVICE}")))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn sizes_have_the_units_of_kubernetes() {
        assert_eq!(
            ["7", "700MiB", "4Gi", "2 GB"].map(parse),
            [7, 700 << 20, 4 << 30, 2_000_000_000].map(Ok)
        );
        for text in ["", "MiB", "-1", "1.5G", "5m", "99999999999Ti"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
