//! The value types of flags, and how each is parsed from a string and from YAML.

use etcd_input::quote;
use figment::value::{Empty, Value};

use crate::byte_size;
use crate::duration;
use crate::feature_gates::FeatureGates;
use crate::number::{NumberError, parse_bool, parse_int, parse_uint};
use crate::url;

/// The value type of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any string.
    Text,
    /// A boolean; on the command line the bare flag is true.
    Bool,
    /// An integer from 0 to 2^64-1.
    Uint,
    /// An integer from 0 to 2^32-1.
    Uint32,
    /// A signed integer.
    Int,
    /// A number of bytes, with or without a unit.
    Size,
    /// A duration with units; in a YAML file also an integer number of nanoseconds.
    Duration,
    /// Comma-separated URLs, also in a YAML file.
    Urls,
    /// `*` or comma-separated URLs, also in a YAML file.
    Origins,
    /// Comma-separated strings that keep their order; in a YAML file a list.
    List,
    /// Comma-separated strings, sorted and deduplicated; in a YAML file a list.
    Set,
    /// Comma-separated strings, also in a YAML file.
    Hosts,
    /// One of these strings. A value from a YAML file is validated later, if it is used.
    Choice(&'static [&'static str]),
    /// Like `Choice`, but the error message quotes the value.
    QuotedChoice(&'static [&'static str]),
    /// Feature gates.
    Gates,
    /// Accepted with or without a value, which has no effect.
    Ignored,
}

/// The result of parsing a value. `None` keeps the previous value.
pub(crate) type ParseResult = Result<Option<Value>, String>;

impl Kind {
    /// Whether the flag never takes the next argument as its value.
    pub(crate) fn is_bare(self) -> bool {
        matches!(self, Kind::Bool | Kind::Ignored)
    }

    /// Whether the value is one string in a YAML file.
    pub(crate) fn is_text(self) -> bool {
        use Kind::{Choice, Gates, Hosts, Origins, QuotedChoice, Text, Urls};
        matches!(self, Text | Urls | Origins | Hosts | Choice(_) | QuotedChoice(_) | Gates)
    }

    /// Parses the value of a flag, a variable or a default. The error is etcd's message.
    pub(crate) fn parse(self, text: &str) -> ParseResult {
        let value = match self {
            Kind::Text => Value::from(text),
            Kind::Size => Value::from(byte_size::parse(text)?),
            Kind::Bool => Value::from(parse_bool(text).ok_or("parse error")?),
            Kind::Uint => Value::from(parse_uint(text, u64::MAX).map_err(number_error_message)?),
            Kind::Uint32 => Value::from(parse_uint32(text)?),
            Kind::Int => Value::from(parse_int(text).map_err(number_error_message)?),
            Kind::Duration => Value::from(duration::parse(text).map_err(|_| "parse error")?),
            Kind::Urls | Kind::Origins if text.is_empty() => return Ok(None),
            Kind::Origins if text == "*" => Value::from(vec![text]),
            Kind::Urls | Kind::Origins => {
                let urls = url::parse_list(text)?;
                Value::from(urls.iter().map(url::Url::as_str).collect::<Vec<&str>>())
            }
            Kind::List => texts(text.split(',')),
            Kind::Set | Kind::Hosts => sorted(text.split(',')),
            Kind::Choice(allowed) if !allowed.contains(&text) => {
                return Err("invalid value".to_owned());
            }
            Kind::QuotedChoice(allowed) if !allowed.contains(&text) => {
                return Err(format!("invalid value {}", quote(text)));
            }
            Kind::Choice(_) | Kind::QuotedChoice(_) => Value::from(text),
            Kind::Gates => {
                FeatureGates::parse(text)?;
                Value::from(text)
            }
            Kind::Ignored => return Ok(None),
        };
        Ok(Some(value))
    }

    /// Parses the value of a flag that the command line has set to `earlier` before. As in etcd,
    /// the new value replaces it, with two exceptions: feature gates add up, and a single URL that
    /// is already in the list leaves the list as it is.
    pub(crate) fn parse_again(self, earlier: &Value, text: &str) -> ParseResult {
        let value = self.parse(text)?;
        Ok(match (self, earlier) {
            (Kind::Gates, Value::String(_, gates)) => Some(FeatureGates::join(gates, text).into()),
            (Kind::Urls | Kind::Origins, Value::Array(_, urls))
                if urls.iter().any(|url| url.as_str() == Some(text)) =>
            {
                None
            }
            _ => value,
        })
    }

    /// Decodes a value from a YAML or JSON file. Null keeps the previous value.
    pub(crate) fn decode(self, value: &Value) -> ParseResult {
        if matches!(value, Value::Empty(_, Empty::Unit | Empty::None)) {
            return Ok(None);
        }
        let expected = |what: &str| Err(format!("expected {what}, found {}", describe(value)));
        match self {
            Kind::Bool => match bool_of(value) {
                Some(bool) => Ok(Some(Value::from(bool))),
                None => expected("true or false"),
            },
            Kind::Uint | Kind::Uint32 => match unsigned_of(value) {
                Some(number) if self == Kind::Uint || number <= u64::from(u32::MAX) => {
                    Ok(Some(Value::from(number)))
                }
                Some(_) => expected("a whole number up to 4294967295"),
                None => expected("a whole number from 0 without quotes"),
            },
            Kind::Size => match text_of(value) {
                Some(text) => self.parse(&text),
                None => expected("a size, such as 700MiB"),
            },
            Kind::Int => match signed_of(value) {
                Some(number) => Ok(Some(Value::from(number))),
                None => expected("a whole number without quotes"),
            },
            Kind::Duration => {
                match signed_of(value).or_else(|| duration::parse(value.as_str()?).ok()) {
                    Some(number) => Ok(Some(Value::from(number))),
                    None => expected("a duration such as 5s, or a number of nanoseconds"),
                }
            }
            Kind::List | Kind::Set => match value.as_array() {
                Some(items) => match items.iter().map(text_of).collect::<Option<Vec<String>>>() {
                    Some(items) if self == Kind::List => Ok(Some(texts(items.iter()))),
                    Some(items) => Ok(Some(sorted(items.iter()))),
                    None => Err("expected a list of texts, found another item in it".to_owned()),
                },
                None => expected("a list, such as [a, b]"),
            },
            Kind::Urls | Kind::Origins | Kind::Hosts | Kind::Gates => match text_of(value) {
                Some(text) if text.is_empty() => Ok(None),
                Some(text) => self.parse(&text),
                None => expected("one text with commas in it"),
            },
            Kind::Text | Kind::Choice(_) | Kind::QuotedChoice(_) => match text_of(value) {
                Some(text) => Ok(Some(Value::from(text))),
                None => expected("a text"),
            },
            Kind::Ignored => Ok(None),
        }
    }

    /// The advice for a value that cannot be parsed; empty for types that accept any string.
    pub(crate) fn advice(self) -> String {
        match self {
            Kind::Bool => "write true or false".to_owned(),
            Kind::Uint => "write a whole number from 0".to_owned(),
            Kind::Uint32 => "write a whole number from 0 to 4294967295".to_owned(),
            Kind::Size => byte_size::ADVICE.to_owned(),
            Kind::Int => "write a whole number".to_owned(),
            Kind::Duration => "write a number with a unit, such as 500ms, 5s or 1h30m".to_owned(),
            Kind::Urls => {
                "write URLs such as http://127.0.0.1:2379, separated by commas".to_owned()
            }
            Kind::Origins => "write * or URLs such as https://example.com:443".to_owned(),
            Kind::Choice(allowed) | Kind::QuotedChoice(allowed) => {
                format!("write {}", allowed.join(" or "))
            }
            Kind::Gates => "write gates such as LeaseCheckpoint=true".to_owned(),
            Kind::Text | Kind::List | Kind::Set | Kind::Hosts | Kind::Ignored => String::new(),
        }
    }
}

fn number_error_message(error: NumberError) -> &'static str {
    match error {
        NumberError::Syntax => "parse error",
        NumberError::Range => "value out of range",
    }
}

fn parse_uint32(text: &str) -> Result<u64, String> {
    parse_uint(text, u64::from(u32::MAX)).map_err(|error| {
        let reason = match error {
            NumberError::Syntax => "invalid syntax",
            NumberError::Range => "value out of range",
        };
        format!("strconv.ParseUint: parsing {}: {reason}", quote(text))
    })
}

/// A list of trimmed strings. A single empty string is the empty list.
fn texts(items: impl Iterator<Item = impl AsRef<str>>) -> Value {
    let mut items: Vec<String> = items.map(|item| item.as_ref().trim().to_owned()).collect();
    if items.len() == 1 && items[0].is_empty() {
        items.clear();
    }
    Value::from(items)
}

fn sorted(items: impl Iterator<Item = impl AsRef<str>>) -> Value {
    let mut items: Vec<String> = items.map(|item| item.as_ref().trim().to_owned()).collect();
    items.sort();
    items.dedup();
    texts(items.iter())
}

fn bool_of(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(_, bool) => Some(*bool),
        // etcd parses YAML 1.1, in which these strings are booleans.
        Value::String(_, text) => match text.to_ascii_lowercase().as_str() {
            "y" | "yes" | "on" => Some(true),
            "n" | "no" | "off" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

fn unsigned_of(value: &Value) -> Option<u64> {
    integer_of(value).and_then(|number| u64::try_from(number).ok())
}

fn signed_of(value: &Value) -> Option<i64> {
    integer_of(value).and_then(|number| i64::try_from(number).ok())
}

/// Converts a number to an integer. Integral floats such as `1e3` are accepted.
fn integer_of(value: &Value) -> Option<i128> {
    let Value::Num(_, number) = value else { return None };
    if let Some(number) = number.to_u128() {
        return i128::try_from(number).ok();
    }
    number.to_i128().or_else(|| {
        let float = number.to_f64()?;
        // Beyond 2^53 a float cannot represent every integer.
        let is_integer = float.fract() == 0.0 && float.abs() <= 9_007_199_254_740_992.0;
        is_integer.then_some(float as i128)
    })
}

/// Converts a scalar to a string. Numbers and booleans are accepted too.
fn text_of(value: &Value) -> Option<String> {
    Some(match value {
        Value::String(_, text) => text.clone(),
        Value::Char(_, letter) => letter.to_string(),
        Value::Bool(_, bool) => bool.to_string(),
        Value::Num(_, number) => match (number.to_u128(), number.to_i128(), number.to_f64()) {
            (Some(number), _, _) => number.to_string(),
            (_, Some(number), _) => number.to_string(),
            (_, _, number) => number?.to_string(),
        },
        Value::Empty(..) => String::new(),
        Value::Dict(..) | Value::Array(..) => return None,
    })
}

fn describe(value: &Value) -> String {
    match value {
        Value::Dict(..) => "a mapping".to_owned(),
        Value::Array(..) => "a list".to_owned(),
        Value::String(_, text) => format!("the text {}", quote(text)),
        other => text_of(other).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(kind: Kind, text: &str) -> Option<Value> {
        kind.parse(text).expect("the value is valid")
    }

    #[test]
    fn lists_keep_their_order_and_sets_are_sorted() {
        assert_eq!(parsed(Kind::List, "b, a,b"), Some(Value::from(vec!["b", "a", "b"])));
        assert_eq!(parsed(Kind::Set, "b, a,b"), Some(Value::from(vec!["a", "b"])));
        assert_eq!(parsed(Kind::Set, ""), Some(Value::from(Vec::<String>::new())));
    }

    #[test]
    fn an_empty_url_list_leaves_the_default() {
        assert_eq!(parsed(Kind::Urls, ""), None);
        assert_eq!(parsed(Kind::Origins, ""), None);
    }

    #[test]
    fn invalid_values_get_etcds_messages() {
        for (kind, text, reason) in [
            (Kind::Bool, "yes", "parse error"),
            (Kind::Uint, "-1", "parse error"),
            (Kind::Uint, "99999999999999999999", "value out of range"),
            (Kind::Uint32, "x", "strconv.ParseUint: parsing \"x\": invalid syntax"),
            (
                Kind::Uint32,
                "4294967296",
                "strconv.ParseUint: parsing \"4294967296\": value out of range",
            ),
            (Kind::Int, "1.5", "parse error"),
            (Kind::Duration, "5", "parse error"),
            (Kind::Choice(&["a"]), "b", "invalid value"),
            (Kind::QuotedChoice(&["a"]), "b", "invalid value \"b\""),
            (Kind::Gates, "X=true", "unrecognized feature gate: X"),
        ] {
            assert_eq!(kind.parse(text), Err(reason.to_owned()), "{kind:?} {text}");
        }
    }

    #[test]
    fn a_plain_number_in_a_file_serves_as_text() {
        let decoded = Kind::Text.decode(&Value::from(1_u64)).expect("a number is a text");
        assert_eq!(decoded, Some(Value::from("1")));
    }

    #[test]
    fn a_duration_in_a_file_may_have_units() {
        assert_eq!(
            Kind::Duration.decode(&Value::from("5s")),
            Ok(Some(Value::from(5_000_000_000_i64)))
        );
    }
}
