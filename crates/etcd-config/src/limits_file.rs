//! The contents of `--limits-file`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::byte_size;

/// Every write is compared with every prefix.
const MAX_PREFIXES: usize = 1024;

/// Limits of single users and key prefixes. A limit that is left out or zero does not apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitsFile {
    /// These replace the rates of the flags.
    pub users: BTreeMap<String, UserLimits>,
    /// These apply in addition to those of users.
    pub prefixes: BTreeMap<String, PrefixLimits>,
}

/// The rates of a user at one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct UserLimits {
    /// The most ranges, puts and txns a second.
    pub requests_per_second: u64,
    /// The most bytes of these requests and their responses a second.
    #[serde(deserialize_with = "byte_size::deserialize")]
    pub bytes_per_second: u64,
}

/// The rates of a prefix at one member, and its quota in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct PrefixLimits {
    /// The most ranges, puts and txns a second.
    pub requests_per_second: u64,
    /// The most bytes of these requests and their responses a second.
    #[serde(deserialize_with = "byte_size::deserialize")]
    pub bytes_per_second: u64,
    /// The most live keys under the prefix.
    pub max_keys: u64,
    /// The length of the live keys and their values.
    #[serde(deserialize_with = "byte_size::deserialize")]
    pub max_bytes: u64,
}

impl LimitsFile {
    /// Parses YAML or JSON.
    ///
    /// # Errors
    /// What is wrong, and in which line.
    pub fn parse(text: &str) -> Result<LimitsFile, String> {
        // A file is empty for a moment while it is overwritten.
        if text.is_empty() {
            return Err("the file is empty: write {} for no limits".to_owned());
        }
        let file: LimitsFile = yaml_serde::from_str(text).map_err(|error| error.to_string())?;
        match file.prefixes.len() <= MAX_PREFIXES {
            true => Ok(file),
            false => Err(format!("there are more than {MAX_PREFIXES} prefixes")),
        }
    }
}
