//! Decodes Kubernetes' CBOR to JSON.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cbor4ii::core::Value as Cbor;
use cbor4ii::core::dec::Decode as _;
use cbor4ii::core::utils::SliceReader;
use serde_json::{Map, Value};

/// The tag "self-described CBOR", with which Kubernetes begins each value.
pub(crate) const MAGIC: &[u8] = b"\xd9\xd9\xf7";
/// The tag of bytes that JSON has in Base64. Kubernetes writes its strings as bytes without a tag.
const BASE64_TAG: u64 = 22;

/// `None` if the bytes are malformed, or nested deeper than the library's bound.
pub(crate) fn decode(bytes: &[u8]) -> Option<Value> {
    to_json(Cbor::decode(&mut SliceReader::new(bytes)).ok()?)
}

fn to_json(cbor: Cbor) -> Option<Value> {
    Some(match cbor {
        Cbor::Null => Value::Null,
        Cbor::Bool(value) => value.into(),
        Cbor::Integer(number) => i64::try_from(number).ok()?.into(),
        Cbor::Float(number) => number.into(),
        Cbor::Bytes(bytes) => String::from_utf8_lossy(&bytes).into(),
        Cbor::Text(text) => text.into(),
        Cbor::Array(items) => items.into_iter().map(to_json).collect::<Option<_>>()?,
        Cbor::Map(entries) => {
            let entry =
                |(name, value)| Some((to_json(name)?.as_str()?.to_owned(), to_json(value)?));
            entries.into_iter().map(entry).collect::<Option<Map<_, _>>>()?.into()
        }
        Cbor::Tag(tag, content) => match *content {
            Cbor::Bytes(bytes) if tag == BASE64_TAG => BASE64_STANDARD.encode(bytes).into(),
            content => to_json(content)?,
        },
        _ => return None,
    })
}
