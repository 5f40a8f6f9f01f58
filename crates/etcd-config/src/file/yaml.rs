//! Parses YAML and JSON into figment values, and finds the position of a value in the text.

use std::fmt;

use figment::value::{Dict, Empty, Value};
use serde::Deserialize;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, IntoDeserializer, MapAccess,
    SeqAccess, Unexpected, Visitor,
};
use serde_saphyr::Spanned;

use crate::diagnostic::Position;
use crate::file::yaml_merge::{MERGE_KEY, Merged};
use crate::file::yaml_parser::{options, position};

/// The maximum number of documents after the first that are looked at.
const MAX_LATER_DOCUMENTS: usize = 16;

/// Parses a mapping. An empty text is an empty mapping.
///
/// As in etcd, only the first document counts, and the keys of a merge count as if they were written
/// in its place: of two equal keys, the later one wins.
pub(crate) fn read(text: &str) -> Result<Dict, serde_saphyr::Error> {
    let mut documents = serde_saphyr::iter_from_str_with_options(text, options());
    let first: Option<Mapping> = documents.next().unwrap_or(Ok(None))?;
    Ok(first.unwrap_or_default().0)
}

/// Whether a document after the first has any content.
pub(crate) fn has_later_document(text: &str) -> bool {
    let documents = serde_saphyr::iter_from_str_with_options::<Option<IgnoredAny>>(text, options());
    documents.skip(1).take(MAX_LATER_DOCUMENTS).any(|document| !matches!(document, Ok(None)))
}

/// Passes the first document to a visitor. Returns `None` if the visitor fails.
fn visit_first_document<'t>(text: &'t str, seed: impl DeserializeSeed<'t>) -> Option<()> {
    let mut visited = None;
    // The parser's own result is an error also if further documents follow.
    let _ = serde_saphyr::with_deserializer_from_str_with_options(text, options(), |document| {
        seed.deserialize(document).map(|_| visited = Some(()))
    });
    visited
}

/// A mapping whose merges are resolved.
#[derive(Default)]
pub(crate) struct Mapping(pub(crate) Dict);

impl<'de> Deserialize<'de> for Mapping {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Mapping, D::Error> {
        deserializer.deserialize_any(Mapping::default())
    }
}

impl<'de> Visitor<'de> for Mapping {
    type Value = Mapping;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping of keys to values")
    }

    /// The error must not quote the text, which may be a secret if the wrong file was given.
    fn visit_str<E: serde::de::Error>(self, _: &str) -> Result<Mapping, E> {
        Err(E::invalid_type(Unexpected::Other("a text"), &self))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Mapping, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if key == MERGE_KEY {
                let Merged(mappings) = map.next_value::<Merged<Mapping>>()?;
                self.0.extend(mappings.into_iter().rev().flat_map(|mapping| mapping.0));
            } else {
                self.0.insert(key, map.next_value_seed(AnyValue)?);
            }
        }
        Ok(self)
    }
}

/// Reads any value. A mapping is read as a [`Mapping`].
struct AnyValue;

impl<'de> DeserializeSeed<'de> for AnyValue {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! visit_scalars {
    ($($method:ident: $scalar:ty),*) => {$(
        fn $method<E: serde::de::Error>(self, scalar: $scalar) -> Result<Value, E> {
            <Value as Deserialize>::deserialize(scalar.into_deserializer())
        }
    )*};
}

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
        Ok(Mapping::default().visit_map(map)?.0.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Value, A::Error> {
        <Value as Deserialize>::deserialize(serde::de::value::SeqAccessDeserializer::new(items))
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<Value, E> {
        Ok(Empty::Unit.into())
    }

    visit_scalars!(
        visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128,
        visit_f64: f64, visit_str: &str
    );
}

/// Parses the last value under nested keys as a `T`. A `String` has the characters that were written,
/// also where [`read`] finds a number.
pub(crate) fn read_at<T: DeserializeOwned>(text: &str, keys: &[String]) -> Option<T> {
    let mut found = None;
    visit_first_document(text, Extract { keys, found: &mut found })?;
    found
}

/// A visitor that descends along `keys` and stores their value.
struct Extract<'k, T> {
    keys: &'k [String],
    found: &'k mut Option<T>,
}

impl<'de, T: DeserializeOwned> DeserializeSeed<'de> for Extract<'_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if !self.keys.is_empty() {
            return deserializer.deserialize_any(self);
        }
        *self.found = Some(T::deserialize(deserializer)?);
        Ok(())
    }
}

impl<'de, T: DeserializeOwned> Visitor<'de> for Extract<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if key == self.keys[0] {
                map.next_value_seed(Extract { keys: &self.keys[1..], found: &mut *self.found })?;
            } else if key == MERGE_KEY {
                map.next_value_seed(Extract { keys: self.keys, found: &mut *self.found })?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    /// The mappings of a merge, of which an earlier one has precedence.
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut first = None;
        let mut found = None;
        while items.next_element_seed(Extract { keys: self.keys, found: &mut found })?.is_some() {
            first = first.or(found.take());
        }
        *self.found = first.or(self.found.take());
        Ok(())
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }
}

/// Returns the position of the value under nested keys; for duplicate keys, of the last value. For a
/// key that only a merge gives, it is the position of the mapping that has the merge.
pub(crate) fn locate(text: &str, keys: &[String]) -> Option<Position> {
    let last = |keys| occurrences(text, keys).pop();
    last(keys).or_else(|| {
        read_at::<IgnoredAny>(text, keys)?;
        (0..keys.len()).rev().find_map(|depth| last(&keys[..depth]))
    })
}

/// Whether the nested keys occur more than once.
pub(crate) fn is_repeated(text: &str, keys: &[String]) -> bool {
    occurrences(text, keys).len() > 1
}

/// Returns the position of each value under `keys`.
fn occurrences(text: &str, keys: &[String]) -> Vec<Position> {
    let mut found = Vec::new();
    visit_first_document(text, Seek { keys, found: &mut found });
    found
}

/// A visitor that descends along `keys` and collects the positions of their values.
struct Seek<'k> {
    keys: &'k [String],
    found: &'k mut Vec<Position>,
}

impl<'de> DeserializeSeed<'de> for Seek<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if !self.keys.is_empty() {
            return deserializer.deserialize_any(self);
        }
        let value = Spanned::<IgnoredAny>::deserialize(deserializer)?;
        self.found.push(position(value.defined));
        Ok(())
    }
}

macro_rules! skip_scalars {
    ($($method:ident: $scalar:ty),*) => {$(
        fn $method<E: serde::de::Error>(self, _: $scalar) -> Result<(), E> {
            Ok(())
        }
    )*};
}

impl<'de> Visitor<'de> for Seek<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if key == self.keys[0] {
                map.next_value_seed(Seek { keys: &self.keys[1..], found: &mut *self.found })?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<(), A::Error> {
        IgnoredAny.visit_seq(items).map(drop)
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    skip_scalars!(
        visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128,
        visit_f64: f64, visit_str: &str
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, keys: &[&str], line: usize, column: usize) {
        let keys: Vec<String> = keys.iter().map(|key| (*key).to_owned()).collect();
        assert_eq!(locate(text, &keys), Some(Position { line, column }), "{text}");
    }

    #[test]
    fn every_kind_of_value_is_located() {
        for value in ["text", "'quoted'", "-5", "5", "1.5", "true", "null", "[a, b]", "{a: b}"] {
            check(&format!("a: 1\nkey: {value}\nb: 2\n"), &["key"], 2, 6);
        }
    }

    #[test]
    fn nested_values_are_located_in_yaml_and_json() {
        check("outer:\n  # here\n  inner: x\n", &["outer", "inner"], 3, 10);
        check("{\n\t\"outer\": {\"inner\": 5}\n}", &["outer", "inner"], 2, 21);
    }

    #[test]
    fn the_last_of_duplicate_keys_is_located() {
        let text = "a: {b: 1}\nc: [a, {b: 1}]\na:\n  b: 2\n  b: [3]\n";
        check(text, &["a", "b"], 5, 6);
        check(text, &["a"], 4, 3);
        assert!(is_repeated(text, &["a".to_owned()]));
        assert!(!is_repeated(text, &["c".to_owned()]));
    }

    #[test]
    fn a_missing_key_has_no_position() {
        assert_eq!(locate("a: 1", &["b".to_owned()]), None);
        assert_eq!(locate("a: 1", &["a".to_owned(), "b".to_owned()]), None);
    }

    #[test]
    fn an_empty_text_is_an_empty_mapping() {
        for text in ["", "# nothing\n", "---\n", "null"] {
            assert!(read(text).expect("valid YAML").is_empty(), "{text:?}");
        }
    }
}
