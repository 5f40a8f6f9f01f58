//! The contents of `--limits-file`.

mod entry;

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::file::config_file;
use crate::file::yaml_merge::unique_keys;
use crate::limits_file::entry::LimitsEntry;

/// The most prefixes in a file. They are limited because every write is compared with each.
const MAX_PREFIXES: usize = 1024;

/// Limits of single users and key prefixes. A limit that is left out or zero does not apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitsFile {
    /// Rates by user name. They replace those of the flags.
    #[serde(deserialize_with = "unique_keys")]
    pub users: BTreeMap<String, UserLimits>,
    /// Limits by key prefix. They apply in addition to those of users.
    #[serde(deserialize_with = "unique_keys")]
    pub prefixes: BTreeMap<String, PrefixLimits>,
}

/// The rates of a user at one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "LimitsEntry")]
#[non_exhaustive]
pub struct UserLimits {
    /// The most ranges, puts and txns a second.
    pub requests_per_second: u64,
    /// The most bytes of these requests and their responses a second.
    pub bytes_per_second: u64,
}

/// The rates of a prefix at one member, and its quota in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "LimitsEntry")]
#[non_exhaustive]
pub struct PrefixLimits {
    /// The most ranges, puts and txns a second.
    pub requests_per_second: u64,
    /// The most bytes of these requests and their responses a second.
    pub bytes_per_second: u64,
    /// The most live keys under the prefix.
    pub max_keys: u64,
    /// The length of the live keys and their values.
    pub max_bytes: u64,
}

impl From<LimitsEntry> for PrefixLimits {
    fn from(entry: LimitsEntry) -> PrefixLimits {
        PrefixLimits {
            requests_per_second: entry.get(|entry| entry.requests_per_second).unwrap_or(0),
            bytes_per_second: entry.get(|entry| entry.bytes_per_second).unwrap_or(0),
            max_keys: entry.get(|entry| entry.max_keys).unwrap_or(0),
            max_bytes: entry.get(|entry| entry.max_bytes).unwrap_or(0),
        }
    }
}

impl TryFrom<LimitsEntry> for UserLimits {
    type Error = &'static str;

    fn try_from(entry: LimitsEntry) -> Result<UserLimits, &'static str> {
        match entry.into() {
            PrefixLimits { requests_per_second, bytes_per_second, max_keys: 0, max_bytes: 0 } => {
                Ok(UserLimits { requests_per_second, bytes_per_second })
            }
            _ => Err("only a prefix can have max-keys or max-bytes"),
        }
    }
}

impl LimitsFile {
    /// Parses a file in UTF-8, or in UTF-16 with a byte order mark.
    ///
    /// # Errors
    /// As [`LimitsFile::parse`].
    pub fn from_bytes(bytes: &[u8]) -> Result<LimitsFile, String> {
        let text = config_file::decode(bytes).map_err(|valid| {
            format!("line {} is not UTF-8 text: save it as UTF-8", valid.split('\n').count())
        })?;
        LimitsFile::parse(&text)
    }

    /// Parses YAML or JSON.
    ///
    /// # Errors
    /// What is wrong, and in which line.
    pub fn parse(text: &str) -> Result<LimitsFile, String> {
        // A file is empty for a moment while it is overwritten.
        if text.is_empty() {
            return Err("the file is empty: write {} for no limits".to_owned());
        }
        etcd_input::check_yaml_depth(text)?;
        let file: LimitsFile = yaml_serde::from_str(text).map_err(|error| error.to_string())?;
        match file.prefixes.len() <= MAX_PREFIXES {
            true => Ok(file),
            false => Err(format!("there are more than {MAX_PREFIXES} prefixes")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_merge_keys_and_encodings_are_read_as_people_write_them() {
        let text = "\u{feff}
users:
  007: &rate {requests-per-second: \"50\", bytes-per-second: 500mb}
prefixes:
  <<: {/a/: {max-keys: 1}, /c/: {max-keys: 2}}
  /a/: &quota {<<: *rate, max-keys: 100_000, max-bytes: 1.5GiB}
  /b/: {max-keys: 0, <<: [{requests-per-second: 7}, *quota]}
";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let file = LimitsFile::from_bytes(bytes).expect("valid");
            assert_eq!(file.users["007"].requests_per_second, 50);
            let prefixes = file.prefixes.values().map(|limits| {
                [
                    limits.requests_per_second,
                    limits.bytes_per_second,
                    limits.max_keys,
                    limits.max_bytes,
                ]
            });
            assert_eq!(
                prefixes.collect::<Vec<_>>(),
                [[50, 500_000_000, 100_000, 3 << 29], [7, 500_000_000, 0, 3 << 29], [0, 0, 2, 0]]
            );
        }
    }

    #[test]
    fn a_limit_that_would_be_lost_or_misread_is_refused_with_its_line() {
        for (text, expected) in [
            ("prefixes: {/a/: {max-keys: 1}, '/a/': {}}", "\"/a/\" is listed twice"),
            ("users: {ann: {}, ann: {}}", "\"ann\" is listed twice"),
            ("prefixes: {/a/: {max-keys: 1, max-keys: 2}}", "duplicate field"),
            ("users: {ann: {max-keys: 1}}", "only a prefix"),
            ("prefixes: {/a/: {max-keys: 1.000}}", "a whole number"),
            ("prefixes: {/a/: {<<: {max-key: 1}}}", "unknown field"),
            ("prefixes: {/a/: &a {<<: *a}}", "recursion limit"),
        ] {
            let error = LimitsFile::parse(text).expect_err(text);
            assert!(error.contains(expected) && error.contains("line 1"), "{error}");
        }
    }
}
