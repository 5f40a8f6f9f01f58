//! Parses flag values in the syntax that etcd accepts.

use std::fmt;
use std::time::Duration;

use etcd_config::duration;
use etcd_config::number::{NumberError, parse_bool, parse_int, parse_uint};
use etcd_input::quote;

/// The type of a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A switch, which needs no value.
    Bool,
    /// A signed integer.
    Int,
    /// An unsigned integer.
    Uint,
    /// A duration such as `1m30s`.
    Duration,
    /// Any string.
    Text,
    /// Strings separated by commas. Repeating the flag adds to them.
    List,
}

/// The value of a flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Duration(Duration),
    Text(String),
    List(Vec<String>),
}

impl Kind {
    /// The name of the type in the help; empty for a Boolean flag.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Bool => "",
            Kind::Int => "int",
            Kind::Uint => "uint",
            Kind::Duration => "duration",
            Kind::Text => "string",
            Kind::List => "strings",
        }
    }

    /// Reads a value. The error is etcd's text.
    pub(crate) fn parse(self, text: &str) -> Result<Value, String> {
        let wrong = |function: &str, fault: NumberError| {
            format!("strconv.{function}: parsing {}: {}", quote(text), reason(fault))
        };
        match self {
            Kind::Bool => parse_bool(text)
                .map(Value::Bool)
                .ok_or_else(|| wrong("ParseBool", NumberError::Syntax)),
            Kind::Int => parse_int(text).map(Value::Int).map_err(|fault| wrong("ParseInt", fault)),
            Kind::Uint => parse_uint(text, u64::MAX)
                .map(Value::Uint)
                .map_err(|fault| wrong("ParseUint", fault)),
            Kind::Duration => {
                duration::parse(text).map(|nanos| Value::Duration(duration::from_nanos(nanos)))
            }
            Kind::Text => Ok(Value::Text(text.to_owned())),
            Kind::List if text.is_empty() => Ok(Value::List(Vec::new())),
            Kind::List => Ok(Value::List(
                text.split(',').map(|item| item.trim_matches('"').to_owned()).collect(),
            )),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Bool(value) => value.fmt(f),
            Value::Int(value) => value.fmt(f),
            Value::Uint(value) => value.fmt(f),
            Value::Duration(value) => duration::format(*value).fmt(f),
            Value::Text(value) => value.fmt(f),
            Value::List(items) => write!(f, "[{}]", items.join(",")),
        }
    }
}

fn reason(fault: NumberError) -> &'static str {
    match fault {
        NumberError::Syntax => "invalid syntax",
        NumberError::Range => "value out of range",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_errors_and_range_errors_are_distinguished() {
        for text in ["", "-1", "+1", "x", "1.5", "08", "_1", "1_", "1__0", "0x", " 1"] {
            let error = format!("strconv.ParseUint: parsing {text:?}: invalid syntax");
            assert_eq!(Kind::Uint.parse(text), Err(error));
        }
        assert_eq!(Kind::Uint.parse("0x_1F"), Ok(Value::Uint(31)));
        let error = "strconv.ParseInt: parsing \"9223372036854775808\": value out of range";
        assert_eq!(Kind::Int.parse("9223372036854775808"), Err(error.to_owned()));
    }
}
