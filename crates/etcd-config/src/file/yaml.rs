//! Parses YAML and JSON into figment values, and finds the position of a value in the text.

use std::cell::Cell;
use std::fmt;

use figment::providers::Format;
use figment::value::Dict;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};

use crate::diagnostic::Position;

/// The maximum number of occurrences of a duplicate key that are searched.
const MAX_REPEATS: usize = 16;

/// YAML 1.2, which is a superset of JSON.
pub(crate) struct Yaml;

impl Format for Yaml {
    type Error = yaml_serde::Error;

    const NAME: &'static str = "YAML";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, yaml_serde::Error> {
        yaml_serde::from_str(text)
    }
}

/// Parses a mapping. An empty text is an empty mapping.
pub(crate) fn read(text: &str) -> Result<Dict, yaml_serde::Error> {
    Ok(Yaml::from_str::<Option<Dict>>(text)?.unwrap_or_default())
}

/// Parses the last value under nested keys as a `T`. A `String` has the characters that were written,
/// also where [`read`] finds a number.
pub(crate) fn read_at<T: DeserializeOwned>(text: &str, keys: &[String]) -> Option<T> {
    let mut found = None;
    Extract { keys, found: &mut found }
        .deserialize(yaml_serde::Deserializer::from_str(text))
        .ok()?;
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
            return deserializer.deserialize_map(self);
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
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}

pub(crate) fn position(error: &yaml_serde::Error) -> Option<Position> {
    let location = error.location()?;
    Some(Position { line: location.line(), column: location.column() })
}

/// Returns the position of the value under nested keys; for duplicate keys, of the last value.
///
/// The parser reports positions only in errors, so this parses the text again and fails on purpose
/// at the value.
pub(crate) fn locate(text: &str, keys: &[String]) -> Option<Position> {
    (0..MAX_REPEATS).map_while(|earlier| occurrence(text, keys, earlier)).last()
}

/// Whether the nested keys occur more than once.
pub(crate) fn is_repeated(text: &str, keys: &[String]) -> bool {
    occurrence(text, keys, 1).is_some()
}

/// Returns the position of the value under `keys`, after skipping `earlier` occurrences.
fn occurrence(text: &str, keys: &[String], earlier: usize) -> Option<Position> {
    let document = yaml_serde::Deserializer::from_str(text);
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
