//! Numbers of bytes with a unit, such as `700MiB`, `4Gi` or `1GB`.

use etcd_input::quote;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

pub(crate) const ADVICE: &str =
    "write a whole number of bytes, or one with a unit such as 700MiB or 4GB";

/// Parses a size. A fraction needs a unit, and is rounded down to whole bytes.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    bytes(text).ok_or_else(|| format!("invalid size {}", quote(text)))
}

fn bytes(text: &str) -> Option<u64> {
    let is_unit = |letter| !matches!(letter, '0'..='9' | '.' | '_');
    let (number, unit) = text.split_at(text.find(is_unit).unwrap_or(text.len()));
    let (number, factor) = (number.replace('_', ""), factor(unit.trim_start())?);
    let (whole, fraction) = number.split_once('.').filter(|_| factor > 1).unwrap_or((&number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    (digits.checked_mul(factor)? / divisor)
        .try_into()
        .ok()
        .filter(|&bytes| bytes > 0 || digits == 0)
}

fn factor(unit: &str) -> Option<u128> {
    let lowercase = unit.to_ascii_lowercase();
    Some(match lowercase.strip_suffix('b').unwrap_or(&lowercase) {
        "" => 1,
        "k" => 1_000,
        // A bare `m` means MiB, as in Docker. Kubernetes reads it as a thousandth of a byte, which
        // nobody means.
        "m" if unit == "m" => 1 << 20,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "t" => 1_000_000_000_000,
        "ki" => 1 << 10,
        "mi" => 1 << 20,
        "gi" => 1 << 30,
        "ti" => 1 << 40,
        _ => return None,
    })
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
        assert_eq!(
            ["1.5GiB", "500mb", "100_000"].map(parse),
            [3 << 29, 500_000_000, 100_000].map(Ok)
        );
        assert_eq!(parse("512m"), Ok(512 << 20));
        for text in ["", "MiB", "-1", "1.500", "1,5G", "1.2.3G", "0.0001k", "99999999999Ti"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
