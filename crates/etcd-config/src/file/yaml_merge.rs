//! Mappings with YAML's merge key `<<`. They are merged while they are parsed, so that an error
//! keeps its line, and a key such as `007` its characters.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use etcd_input::quote;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

pub(crate) const MERGE_KEY: &str = "<<";

/// The value of a merge key: one mapping or a list of them. An earlier one has precedence.
#[derive(Default)]
pub(crate) struct Merged<T>(pub(crate) Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Merged<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Merged<T>, D::Error> {
        deserializer.deserialize_any(MergedVisitor(PhantomData)).map(Merged)
    }
}

struct MergedVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for MergedVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping or a list of mappings")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<T>, A::Error> {
        Ok(vec![T::deserialize(MapAccessDeserializer::new(map))?])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }
}

/// Reads a mapping, and refuses a key that is written twice.
pub(crate) fn unique_keys<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, V>, D::Error> {
    deserializer.deserialize_map(UniqueKeys(BTreeMap::new()))
}

#[derive(Deserialize)]
#[serde(transparent, bound = "V: Deserialize<'de>")]
struct UniqueKeys<V>(#[serde(deserialize_with = "unique_keys")] BTreeMap<String, V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for UniqueKeys<V> {
    type Value = BTreeMap<String, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut merged = Vec::new();
        while let Some(key) = map.next_key::<Option<String>>()? {
            // An unset variable in a template leaves that. As a prefix, it would stand for all keys.
            let key = key.ok_or_else(|| A::Error::custom("an entry has no name"))?;
            if key == MERGE_KEY {
                merged.extend(map.next_value::<Merged<UniqueKeys<V>>>()?.0);
            } else if self.0.insert(key.clone(), map.next_value()?).is_some() {
                return Err(A::Error::custom(format!(
                    "{} is listed twice in the mapping",
                    quote(key)
                )));
            }
        }
        for (key, value) in merged.into_iter().flat_map(|mapping| mapping.0) {
            self.0.entry(key).or_insert(value);
        }
        Ok(self.0)
    }
}
