//! One user or prefix of the limits file, as it is written.

use std::fmt;
use std::path::PathBuf;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use crate::byte_size;
use crate::file::yaml_merge::Merged;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a mapping of limits")]
pub(crate) struct LimitsEntry {
    #[serde(deserialize_with = "count")]
    pub(crate) requests_per_second: Option<u64>,
    #[serde(deserialize_with = "size")]
    pub(crate) bytes_per_second: Option<u64>,
    #[serde(deserialize_with = "count")]
    pub(crate) max_keys: Option<u64>,
    #[serde(deserialize_with = "size")]
    pub(crate) max_bytes: Option<u64>,
    #[serde(deserialize_with = "count")]
    pub(crate) max_watchers: Option<u64>,
    #[serde(deserialize_with = "count")]
    pub(crate) max_leases: Option<u64>,
    #[serde(deserialize_with = "prefixes")]
    pub(crate) read: Option<Vec<String>>,
    #[serde(deserialize_with = "prefixes")]
    pub(crate) read_write: Option<Vec<String>>,
    #[serde(deserialize_with = "keyspace")]
    pub(crate) keyspace: Option<String>,
    #[serde(deserialize_with = "path")]
    pub(crate) password_file: Option<PathBuf>,
    #[serde(rename = "<<")]
    merged: Merged<LimitsEntry>,
}

impl LimitsEntry {
    /// A limit of this entry, or else of those that are merged into it.
    pub(crate) fn get<T: Clone>(&self, limit: fn(&LimitsEntry) -> &Option<T>) -> Option<T> {
        limit(self).clone().or_else(|| self.merged.0.iter().find_map(|entry| entry.get(limit)))
    }
}

/// An item without text would be the empty prefix, which all keys have.
fn prefixes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    let items: Option<_> = Vec::<Option<String>>::deserialize(deserializer)?.into_iter().collect();
    items
        .map(Some)
        .ok_or_else(|| D::Error::custom(r#"an item has no prefix (write "" for all keys)"#))
}

fn keyspace<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let prefix = Option::<String>::deserialize(deserializer)?.filter(|it| !it.is_empty());
    prefix.map(Some).ok_or_else(|| D::Error::custom("the keyspace has no prefix"))
}

/// A key without a value must not count as left out, since an empty entry exempts its user.
fn path<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<PathBuf>, D::Error> {
    PathBuf::deserialize(deserializer).map(Some)
}

fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    byte_size::deserialize(deserializer).map(Some)
}

fn count<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    deserializer.deserialize_any(Count).map(Some)
}

/// A whole number, which may have quotes and underscores.
struct Count;

impl Visitor<'_> for Count {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number from 0")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        text.replace('_', "").parse().map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}
