//! Parses the values of flags as Go does.

use std::path::PathBuf;
use std::time::Duration;

use etcd_config::{duration, number};

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    duration::parse(text).map(duration::from_nanos)
}

pub(crate) fn boolean(text: &str) -> Result<bool, &'static str> {
    number::parse_bool(text).ok_or("expected true or false")
}

pub(crate) fn integer<T: TryFrom<i64>>(text: &str) -> Result<T, &'static str> {
    let number = number::parse_int(text).map_err(|_| "expected an integer")?;
    T::try_from(number).map_err(|_| "value out of range")
}

/// The file that a flag names, unless it is empty.
pub(crate) fn file(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}
