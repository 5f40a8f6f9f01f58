//! Decodes the protobuf of a built-in kind to the JSON that Go makes of its struct.
//!
//! Each function returns `None` for bytes that do not fit the type.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::{DateTime, SecondsFormat};
use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::{Map, Value};

use crate::schema::{self, Field, Omission, Shape};

/// Structs may nest this deep. Some types contain themselves, so a value could otherwise exhaust the stack.
const MAX_DEPTH: usize = 64;

/// One occurrence of a field in a message.
#[derive(Clone, Copy)]
enum Wire<'v> {
    Number(u64),
    Bytes(&'v [u8]),
}

/// The occurrences of each field of a message, by its number.
struct Message<'v>(BTreeMap<u32, Vec<Wire<'v>>>);

/// Decodes the message of an object.
pub(crate) fn decode(api_version: &str, kind: &str, bytes: &[u8]) -> Option<Value> {
    let fields = schema::fields(&format!("{api_version}.{kind}")).unwrap_or(schema::UNKNOWN_KIND);
    let mut object = structure(fields, Message::split(bytes)?, 0)?;
    object.insert("apiVersion".to_owned(), api_version.into());
    object.insert("kind".to_owned(), kind.into());
    Some(object.into())
}

fn structure(fields: &[Field], mut message: Message, depth: usize) -> Option<Map<String, Value>> {
    if depth > MAX_DEPTH {
        return None;
    }
    let mut object = Map::new();
    for field in fields {
        let found = message.0.remove(&field.number).unwrap_or_default();
        // Kubernetes always writes such a field, so the release that wrote this object did not have it yet.
        if found.is_empty() && field.shape == Shape::Value && field.base != "bytes" {
            continue;
        }
        match (field.name, field_value(field, &found, depth)?) {
            (None, Value::Object(inline)) => {
                // The numbers of unknown fields are only unique within their own message.
                let qualify = |name: String| match name.strip_prefix('#') {
                    Some(number) => format!("#{}.{number}", field.number),
                    None => name,
                };
                object.extend(inline.into_iter().map(|(name, value)| (qualify(name), value)));
            }
            (Some(name), value) if !is_omitted(field, &found, &value) => {
                object.insert(name.to_owned(), value);
            }
            _ => {}
        }
    }
    for (number, found) in message.0 {
        let value = match found[..] {
            [one] => unknown(one),
            _ => found.into_iter().map(unknown).collect(),
        };
        object.insert(format!("#{number}"), value);
    }
    Some(object)
}

fn field_value(field: &Field, found: &[Wire], depth: usize) -> Option<Value> {
    let item = |wire: Option<Wire>| single(field.base, wire, depth);
    match field.shape {
        Shape::Value => item(found.last().copied()),
        _ if found.is_empty() => Some(Value::Null),
        Shape::Pointer => item(found.last().copied()),
        Shape::List => found.iter().map(|wire| item(Some(*wire))).collect(),
        Shape::Map => {
            let entry = |wire: &Wire| {
                let entry = Message::split(bytes(Some(*wire))?)?;
                // Go reads a missing value as an empty one, and not as nil.
                let empty = (field.base == "bytes").then_some(Wire::Bytes(&[]));
                Some((text(entry.last(1))?, item(entry.last(2).or(empty))?))
            };
            found.iter().map(entry).collect::<Option<Map<_, _>>>().map(Value::Object)
        }
    }
}

fn is_omitted(field: &Field, found: &[Wire], value: &Value) -> bool {
    let is_scalar = matches!(field.base, "bool" | "int32" | "int64" | "string" | "bytes");
    match (field.omission, field.shape) {
        (Omission::Never, _) => false,
        (_, Shape::Pointer | Shape::List | Shape::Map) => found.is_empty(),
        (Omission::Zero, Shape::Value) => value.is_null(),
        // For Go, a struct is never empty.
        (Omission::Empty, Shape::Value) => {
            is_scalar && matches!(found.last(), None | Some(Wire::Number(0) | Wire::Bytes([])))
        }
    }
}

/// One value of a type. Without `wire`, it is the type's zero value.
fn single(base: &str, wire: Option<Wire>, depth: usize) -> Option<Value> {
    Some(match base {
        "bool" => (number(wire)? != 0).into(),
        "int32" => (number(wire)? as i32).into(),
        "int64" => number(wire)?.into(),
        "string" => text(wire)?.into(),
        "bytes" if wire.is_none() => Value::Null,
        "bytes" => BASE64_STANDARD.encode(bytes(wire)?).into(),
        _ => nested(base, Message::split(bytes(wire)?)?, depth)?,
    })
}

/// A value of a type that is a message.
fn nested(base: &str, mut message: Message, depth: usize) -> Option<Value> {
    match base {
        "time" | "microtime" | "json" if message.0.is_empty() => Some(Value::Null),
        "time" => time(&message, SecondsFormat::Secs),
        "microtime" => time(&message, SecondsFormat::Micros),
        "json" => serde_json::from_slice(bytes(message.last(1))?).ok(),
        "quantity" => text(message.last(1)).map(Value::String),
        "intorstring" if number(message.last(1))? == 0 => number(message.last(2)).map(Value::from),
        "intorstring" => text(message.last(3)).map(Value::String),
        "strings" => {
            let items = message.0.remove(&1).unwrap_or_default();
            items.into_iter().map(|item| text(Some(item))).collect()
        }
        _ => structure(schema::fields(base)?, message, depth + 1).map(Value::Object),
    }
}

fn time(message: &Message, format: SecondsFormat) -> Option<Value> {
    let nanos = u32::try_from(number(message.last(2))?).ok()?;
    let time = DateTime::from_timestamp(number(message.last(1))?, nanos)?;
    Some(time.to_rfc3339_opts(format, true).into())
}

/// A field of a later or an earlier Kubernetes.
fn unknown(wire: Wire) -> Value {
    match wire {
        Wire::Number(number) => number.cast_signed().into(),
        Wire::Bytes(bytes) => match str::from_utf8(bytes) {
            Ok(text) if !text.contains(char::is_control) => text.into(),
            _ => format!("base64:{}", BASE64_STANDARD.encode(bytes)).into(),
        },
    }
}

fn number(wire: Option<Wire>) -> Option<i64> {
    match wire {
        None => Some(0),
        Some(Wire::Number(number)) => Some(number.cast_signed()),
        Some(Wire::Bytes(_)) => None,
    }
}

fn bytes(wire: Option<Wire<'_>>) -> Option<&[u8]> {
    match wire {
        None => Some(&[]),
        Some(Wire::Bytes(bytes)) => Some(bytes),
        Some(Wire::Number(_)) => None,
    }
}

fn text(wire: Option<Wire>) -> Option<String> {
    bytes(wire).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

impl<'v> Message<'v> {
    fn split(mut rest: &'v [u8]) -> Option<Message<'v>> {
        let mut fields = BTreeMap::<_, Vec<_>>::new();
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let wire = match wire_type {
                WireType::Varint => Wire::Number(decode_varint(&mut rest).ok()?),
                WireType::ThirtyTwoBit => Wire::Bytes(rest.split_off(..4)?),
                WireType::SixtyFourBit => Wire::Bytes(rest.split_off(..8)?),
                WireType::LengthDelimited => {
                    let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                    Wire::Bytes(rest.split_off(..len)?)
                }
                WireType::StartGroup | WireType::EndGroup => return None,
            };
            fields.entry(number).or_default().push(wire);
        }
        Some(Message(fields))
    }

    fn last(&self, number: u32) -> Option<Wire<'v>> {
        self.0.get(&number)?.last().copied()
    }
}
