//! Attributes of spans.

use std::fmt;

use etcd_input::quote;
use opentelemetry::KeyValue;

/// Longer keys are cut off, as spans stay in memory until they are exported.
const MAX_KEY_BYTES: usize = 1024;

/// A name and a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attribute {
    /// The name, by etcd's or OpenTelemetry's conventions.
    pub name: &'static str,
    /// The value.
    pub value: Value,
}

/// The value of an [`Attribute`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A text.
    Text(String),
    /// A number.
    Number(i64),
    /// A Boolean.
    Flag(bool),
}

impl Attribute {
    /// A key or the end of a range as text. A long one is cut off.
    pub fn key(name: &'static str, bytes: &[u8]) -> Attribute {
        let shown = &bytes[..bytes.len().min(MAX_KEY_BYTES)];
        Attribute { name, value: Value::Text(String::from_utf8_lossy(shown).into_owned()) }
    }

    /// An attribute with a text.
    pub fn text(name: &'static str, text: impl Into<String>) -> Attribute {
        Attribute { name, value: Value::Text(text.into()) }
    }

    /// An attribute with a number.
    pub fn number(name: &'static str, number: i64) -> Attribute {
        Attribute { name, value: Value::Number(number) }
    }

    /// An attribute with a count.
    pub fn count(name: &'static str, count: usize) -> Attribute {
        Attribute::number(name, i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// An attribute with a Boolean.
    pub fn flag(name: &'static str, is_set: bool) -> Attribute {
        Attribute { name, value: Value::Flag(is_set) }
    }
}

impl From<Attribute> for KeyValue {
    fn from(Attribute { name, value }: Attribute) -> KeyValue {
        match value {
            Value::Text(text) => KeyValue::new(name, text),
            Value::Number(number) => KeyValue::new(name, number),
            Value::Flag(flag) => KeyValue::new(name, flag),
        }
    }
}

impl fmt::Display for Attribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}=", self.name)?;
        match &self.value {
            Value::Text(text) => f.write_str(&quote(text)),
            Value::Number(number) => write!(f, "{number}"),
            Value::Flag(flag) => write!(f, "{flag}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_shown_as_text_and_a_long_one_is_cut_off() {
        assert_eq!(Attribute::key("key", b"a\xffb").to_string(), "key=\"a\u{fffd}b\"");
        let long = Attribute::key("key", &vec![b'k'; 5000]);
        assert_eq!(long, Attribute::text("key", "k".repeat(MAX_KEY_BYTES)));
    }
}
