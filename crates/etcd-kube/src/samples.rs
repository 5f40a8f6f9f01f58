//! Builds stored values for the tests.

use prost::encoding;
use serde_json::Value;

/// A field of a message.
pub(crate) fn bytes(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut field = Vec::new();
    encoding::bytes::encode(number, &content.as_ref().to_vec(), &mut field);
    field
}

pub(crate) fn number(number: u32, value: i64) -> Vec<u8> {
    let mut field = Vec::new();
    encoding::int64::encode(number, &value, &mut field);
    field
}

pub(crate) fn protobuf(api_version: &str, kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
    let type_meta = [bytes(1, api_version), bytes(2, kind)].concat();
    [b"k8s\0".to_vec(), bytes(1, type_meta), bytes(2, fields.concat())].concat()
}

/// An object in JSON with these fields. `type_name` is like `apps/v1.Deployment`.
pub(crate) fn json(type_name: &str, mut fields: Value) -> Vec<u8> {
    let (api_version, kind) = type_name.rsplit_once('.').unwrap();
    fields["apiVersion"] = api_version.into();
    fields["kind"] = kind.into();
    if fields["metadata"].is_null() {
        fields["metadata"] = serde_json::json!({});
    }
    fields.to_string().into()
}
