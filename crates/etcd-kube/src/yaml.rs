//! Writes YAML with kubectl's indentation and order of keys.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// A value whose maps are written in the order of [`tokens`].
struct Sorted<'v>(&'v Value);

/// A part of a key. Signs sort before numbers, and those before letters.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Token {
    Sign(char),
    /// Its value, and then its number of digits.
    Number(u64, usize),
    Letter(char),
}

/// Long lines are not folded, so that a diff or grep finds a value in one line.
pub(crate) fn write(value: &Value) -> String {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(&Sorted(value), options)
        .expect("YAML can hold all of JSON")
}

impl Serialize for Sorted<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => serializer.collect_seq(items.iter().map(Sorted)),
            Value::Object(fields) => {
                let mut fields = Vec::from_iter(fields.iter().map(|(name, it)| (name, Sorted(it))));
                fields.sort_by_cached_key(|(name, _)| tokens(name));
                serializer.collect_map(fields)
            }
            scalar => scalar.serialize(serializer),
        }
    }
}

fn tokens(name: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    for letter in name.chars() {
        match (letter.to_digit(10).map(u64::from), tokens.last_mut()) {
            (Some(digit), Some(Token::Number(value, digits))) => {
                *value = value.saturating_mul(10).saturating_add(digit);
                *digits += 1;
            }
            (Some(digit), _) => tokens.push(Token::Number(digit, 1)),
            (None, _) if letter.is_alphabetic() => tokens.push(Token::Letter(letter)),
            (None, _) => tokens.push(Token::Sign(letter)),
        }
    }
    tokens
}
