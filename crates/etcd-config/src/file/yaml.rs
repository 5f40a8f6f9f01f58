//! Parses YAML and JSON into figment values, and finds the position of a value in the text.

use std::cell::Cell;
use std::fmt;

use figment::value::{Dict, Empty, Value};
use serde::Deserialize;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, IntoDeserializer, MapAccess,
    SeqAccess, Visitor,
};

use crate::diagnostic::Position;
use crate::file::yaml_merge::{MERGE_KEY, Merged};

/// The maximum number of occurrences of a duplicate key that are searched.
const MAX_REPEATS: usize = 16;
/// The maximum number of documents after the first that are looked at.
const MAX_LATER_DOCUMENTS: usize = 16;

/// Parses a mapping. An empty text is an empty mapping.
///
/// As in etcd, only the first document counts, and the keys of a merge count as if they were written
/// in its place: of two equal keys, the later one wins.
pub(crate) fn read(text: &str) -> Result<Dict, yaml_serde::Error> {
    etcd_input::check_yaml_depth(text).map_err(<yaml_serde::Error as serde::de::Error>::custom)?;
    Ok(Option::<Mapping>::deserialize(first_document(text))?.unwrap_or_default().0)
}

/// Whether a document after the first has any content.
pub(crate) fn has_later_document(text: &str) -> bool {
    let mut later = yaml_serde::Deserializer::from_str(text).skip(1).take(MAX_LATER_DOCUMENTS);
    later.any(|document| !matches!(Option::<IgnoredAny>::deserialize(document), Ok(None)))
}

fn first_document(text: &str) -> yaml_serde::Deserializer<'_> {
    let mut documents = yaml_serde::Deserializer::from_str(text);
    documents.next().unwrap_or_else(|| yaml_serde::Deserializer::from_str(""))
}

/// A mapping whose merges are resolved.
#[derive(Default)]
struct Mapping(Dict);

impl<'de> Deserialize<'de> for Mapping {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Mapping, D::Error> {
        deserializer.deserialize_map(Mapping::default())
    }
}

impl<'de> Visitor<'de> for Mapping {
    type Value = Mapping;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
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
    Extract { keys, found: &mut found }.deserialize(first_document(text)).ok()?;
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

pub(crate) fn position(error: &yaml_serde::Error) -> Option<Position> {
    let location = error.location()?;
    Some(Position { line: location.line(), column: location.column() })
}

/// Returns the position of the value under nested keys; for duplicate keys, of the last value. For a
/// key that only a merge gives, it is the position of the mapping that has the merge.
///
/// The parser reports positions only in errors, so this parses the text again and fails on purpose
/// at the value.
pub(crate) fn locate(text: &str, keys: &[String]) -> Option<Position> {
    let last = |keys| (0..MAX_REPEATS).map_while(|earlier| occurrence(text, keys, earlier)).last();
    last(keys).or_else(|| {
        read_at::<IgnoredAny>(text, keys)?;
        (0..keys.len()).rev().find_map(|depth| last(&keys[..depth]))
    })
}

/// Whether the nested keys occur more than once.
pub(crate) fn is_repeated(text: &str, keys: &[String]) -> bool {
    occurrence(text, keys, 1).is_some()
}

/// Returns the position of the value under `keys`, after skipping `earlier` occurrences.
fn occurrence(text: &str, keys: &[String], earlier: usize) -> Option<Position> {
    let document = first_document(text);
    let earlier = Cell::new(earlier);
    Seek { keys, earlier: &earlier }.deserialize(document).err().as_ref().and_then(position)
}

/// A visitor that descends along `keys` and fails at their value, after skipping `earlier`
/// occurrences.
#[derive(Clone, Copy)]
struct Seek<'k> {
    keys: &'k [String],
    earlier: &'k Cell<usize>,
}

impl<'de> DeserializeSeed<'de> for Seek<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl Seek<'_> {
    fn end<E: serde::de::Error>(self) -> Result<(), E> {
        if !self.keys.is_empty() {
            return Ok(());
        }
        match self.earlier.get() {
            0 => Err(E::custom("found")),
            earlier => {
                self.earlier.set(earlier - 1);
                Ok(())
            }
        }
    }
}

impl<'de> Visitor<'de> for Seek<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        self.end()?;
        while let Some(key) = map.next_key::<String>()? {
            match self.keys.split_first() {
                Some((head, keys)) if *head == key => {
                    map.next_value_seed(Seek { keys, ..self })?;
                }
                _ => {
                    map.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.end()?;
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(())
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        self.end()
    }

    fn visit_bool<E: serde::de::Error>(self, _: bool) -> Result<(), E> {
        self.end()
    }

    fn visit_i64<E: serde::de::Error>(self, _: i64) -> Result<(), E> {
        self.end()
    }

    fn visit_u64<E: serde::de::Error>(self, _: u64) -> Result<(), E> {
        self.end()
    }

    fn visit_i128<E: serde::de::Error>(self, _: i128) -> Result<(), E> {
        self.end()
    }

    fn visit_u128<E: serde::de::Error>(self, _: u128) -> Result<(), E> {
        self.end()
    }

    fn visit_f64<E: serde::de::Error>(self, _: f64) -> Result<(), E> {
        self.end()
    }

    fn visit_str<E: serde::de::Error>(self, _: &str) -> Result<(), E> {
        self.end()
    }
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
