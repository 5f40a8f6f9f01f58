//! One object of a file: a line of an export, or the output of `get -w json`.

use std::borrow::Cow;
use std::fmt::Display;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_console::output::lease_id;
use etcd_proto::mvccpb::KeyValue;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

type Text<'t> = Option<Cow<'t, str>>;

/// The fields of a key's line, those of a range, or `begin` or `end` alone. A key and a value are each either text
/// or base64.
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
    begin: Option<Begin>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<End<'t>>,
    #[serde(skip_serializing)]
    header: Option<IgnoredAny>,
    #[serde(skip_serializing)]
    kvs: Option<Vec<RangeKey>>,
    #[serde(skip_serializing)]
    more: Option<bool>,
    #[serde(skip_serializing)]
    count: Option<IgnoredAny>,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"with_leases\"")]
struct Begin {
    with_leases: bool,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with a prefix")]
struct End<'t> {
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Text<'t>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix_base64: Text<'t>,
    /// Only the exports of 0.2.0, which have no opening line, have these two.
    #[serde(skip_serializing)]
    revision: i64,
    #[serde(skip_serializing)]
    leased_keys_left_out: u64,
}

/// A key as `get -w json` prints it: in base64, and without the fields that are empty.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with a key")]
struct RangeKey {
    key: String,
    value: String,
    lease: i64,
    create_revision: IgnoredAny,
    mod_revision: IgnoredAny,
    version: IgnoredAny,
}

/// What an object says.
pub(super) enum Content {
    Begin { lacks_leased_keys: bool },
    Key(KeyValue),
    End { prefix: Bytes, lacks_leased_keys: bool },
    Range { kvs: Vec<KeyValue>, has_more: bool, has_header: bool },
}

impl<'t> Line<'t> {
    pub(super) fn opening(with_leases: bool) -> Line<'t> {
        Line { begin: Some(Begin { with_leases }), ..Line::default() }
    }

    pub(super) fn of_key(kv: &'t KeyValue) -> Line<'t> {
        let (key, key_base64) = encode(&kv.key);
        let (value, value_base64) = encode(&kv.value);
        let lease = (kv.lease != 0).then(|| lease_id(kv.lease));
        Line { key, key_base64, value, value_base64, lease, ..Line::default() }
    }

    pub(super) fn closing(prefix: &'t [u8]) -> Line<'t> {
        let (prefix, prefix_base64) = encode(prefix);
        Line { end: Some(End { prefix, prefix_base64, ..End::default() }), ..Line::default() }
    }

    /// The error says what is wrong with the object.
    pub(super) fn content(mut self) -> Result<Content, String> {
        let content = if let Some(Begin { with_leases }) = self.begin.take() {
            Content::Begin { lacks_leased_keys: !with_leases }
        } else if let Some(end) = self.end.take() {
            Content::End {
                prefix: decode("prefix", end.prefix, end.prefix_base64)?,
                lacks_leased_keys: end.leased_keys_left_out > 0,
            }
        } else if self.header.is_some() || self.kvs.is_some() {
            self.take_range()?
        } else {
            Content::Key(self.take_key()?)
        };
        if self != Line::default() {
            return Err("it mixes the fields of different kinds of line".to_owned());
        }
        Ok(content)
    }

    fn take_key(&mut self) -> Result<KeyValue, String> {
        let key = not_empty(decode("key", self.key.take(), self.key_base64.take())?)?;
        let value = decode("value", self.value.take(), self.value_base64.take())?;
        let lease = self.lease.take().map_or(Ok(0), |id| i64::from_str_radix(&id, 16));
        let lease = lease.map_err(|_| "the lease is no hexadecimal id")?;
        Ok(KeyValue { key, value, lease, ..KeyValue::default() })
    }

    fn take_range(&mut self) -> Result<Content, String> {
        let decode_key = |kv: RangeKey| -> Result<KeyValue, String> {
            let key = not_empty(from_base64("a key in \"kvs\"", &kv.key)?)?;
            let value = from_base64("a value in \"kvs\"", &kv.value)?;
            Ok(KeyValue { key, value, lease: kv.lease, ..KeyValue::default() })
        };
        self.count = None;
        Ok(Content::Range {
            kvs: self.kvs.take().into_iter().flatten().map(decode_key).collect::<Result<_, _>>()?,
            has_more: self.more.take().unwrap_or_default(),
            has_header: self.header.take().is_some(),
        })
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
        (None, Some(base64)) => from_base64(format_args!("\"{name}_base64\""), &base64),
        _ => Err(format!("it needs exactly one of \"{name}\" and \"{name}_base64\"")),
    }
}

fn from_base64(what: impl Display, base64: &str) -> Result<Bytes, String> {
    BASE64_STANDARD.decode(base64).map(Bytes::from).map_err(|_| format!("{what} is not base64"))
}

fn not_empty(key: Bytes) -> Result<Bytes, String> {
    if key.is_empty() { Err("the key is empty".to_owned()) } else { Ok(key) }
}
