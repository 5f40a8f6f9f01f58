//! One line of an export.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_cli::quote;
use etcd_proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

use crate::output::lease_id;

type Text<'t> = Option<Cow<'t, str>>;

/// The fields of a key's line, or `end` alone. A key and a value are each either text or base64.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a key and a value")]
pub(super) struct Line<'t> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Text<'t>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Text<'t>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Text<'t>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Text<'t>,
    /// In hexadecimal, as `lease list` prints it.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<End<'t>>,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a prefix")]
struct End<'t> {
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Text<'t>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix_base64: Text<'t>,
    #[serde(default)]
    revision: i64,
    #[serde(default)]
    leased_keys_left_out: u64,
}

/// What a line says.
pub(super) enum Content {
    Key(KeyValue),
    End { prefix: Bytes, lacks_leased_keys: bool },
}

impl<'t> Line<'t> {
    pub(super) fn of_key(kv: &'t KeyValue) -> Line<'t> {
        let (key, key_base64) = encode(&kv.key);
        let (value, value_base64) = encode(&kv.value);
        let lease = (kv.lease != 0).then(|| lease_id(kv.lease));
        Line { key, key_base64, value, value_base64, lease, end: None }
    }

    pub(super) fn closing(prefix: &'t [u8], revision: i64, leased_keys_left_out: u64) -> Line<'t> {
        let (prefix, prefix_base64) = encode(prefix);
        let end = End { prefix, prefix_base64, revision, leased_keys_left_out };
        Line { end: Some(end), ..Line::default() }
    }

    /// Reads a line. The error says what is wrong with it.
    pub(super) fn parse(bytes: &[u8]) -> Result<Content, String> {
        let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8: save the file as UTF-8")?;
        if !text.trim_ascii_start().starts_with('{') {
            return Err("it is no JSON object, as each line of an export is".to_owned());
        }
        let mut line: Line = serde_json::from_str(text).map_err(|error| describe(&error))?;
        if let Some(End { prefix, prefix_base64, leased_keys_left_out, .. }) = line.end.take() {
            if line != Line::default() {
                return Err("the closing line has more than \"end\"".to_owned());
            }
            return Ok(Content::End {
                prefix: decode("prefix", prefix, prefix_base64)?,
                lacks_leased_keys: leased_keys_left_out > 0,
            });
        }
        let key = decode("key", line.key, line.key_base64)?;
        if key.is_empty() {
            return Err("the key is empty".to_owned());
        }
        let value = decode("value", line.value, line.value_base64)?;
        let lease = line.lease.map_or(Ok(0), |id| i64::from_str_radix(&id, 16));
        let lease = lease.map_err(|_| "the lease is no hexadecimal id")?;
        Ok(Content::Key(KeyValue { key, value, lease, ..KeyValue::default() }))
    }
}

/// The bytes as text, or else as base64. Terminals obey control characters, and editors drop Unicode's line ends.
fn encode(bytes: &[u8]) -> (Text<'_>, Text<'_>) {
    let is_plain = |char| match char {
        ' '..='~' | '\t' | '\n' | '\r' => true,
        '\u{2028}' | '\u{2029}' => false,
        _ => !char::is_control(char),
    };
    match str::from_utf8(bytes) {
        Ok(text) if text.chars().all(is_plain) => (Some(text.into()), None),
        _ => (None, Some(BASE64_STANDARD.encode(bytes).into())),
    }
}

fn decode(name: &str, text: Text, base64: Text) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_owned().into()),
        (None, Some(base64)) => match BASE64_STANDARD.decode(&*base64) {
            Ok(bytes) => Ok(bytes.into()),
            Err(_) => Err(format!("\"{name}_base64\" is not base64")),
        },
        _ => Err(format!("it needs exactly one of \"{name}\" and \"{name}_base64\"")),
    }
}

/// serde's message without its line number, which is always 1. It may repeat a part of the file.
fn describe(error: &serde_json::Error) -> String {
    if error.is_eof() {
        return "it ends too early: each JSON object needs exactly one line".to_owned();
    }
    let message = error.to_string().replace(" at line 1 column ", " at column ");
    if message.contains(char::is_control) { quote(message) } else { message }
}
