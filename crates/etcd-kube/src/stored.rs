//! Recognizes Kubernetes' values, and reads their type and metadata without decoding the rest.

use std::fmt;

use prost::Message;
use serde::Deserialize;

use crate::cbor;

const PROTOBUF_MAGIC: &[u8] = b"k8s\0";
const ENCRYPTED_MAGIC: &[u8] = b"k8s:enc:";
/// The provider, its version and the name of its key are sought in this many bytes.
const ENCRYPTION_BYTES: usize = 512;

/// A value that an API server has written.
#[derive(Debug)]
pub enum Stored {
    /// An object that anybody can read.
    Plain(Head),
    /// An object that is encrypted at rest.
    Encrypted(Encryption),
}

/// The type and the metadata of an object.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Head {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) metadata: Metadata,
}

/// The fields of `ObjectMeta` that decide about a write.
#[derive(Message, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) namespace: String,
    #[prost(string, tag = "5")]
    pub(crate) uid: String,
    #[prost(message, optional, tag = "9")]
    pub(crate) deletion_timestamp: Option<Present>,
    #[prost(message, repeated, tag = "13")]
    pub(crate) owner_references: Vec<Owner>,
    #[prost(string, repeated, tag = "14")]
    pub(crate) finalizers: Vec<String>,
}

#[derive(Message, Deserialize)]
#[serde(default)]
pub(crate) struct Owner {
    #[prost(string, tag = "4")]
    pub(crate) uid: String,
}

/// A field whose content does not matter.
#[derive(Message, Deserialize)]
#[serde(from = "serde::de::IgnoredAny")]
pub(crate) struct Present {}

/// The provider and the key with which a value is encrypted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Encryption {
    /// Such as `aescbc:v1`.
    provider: String,
    key_name: String,
}

/// What follows the magic bytes of protobuf: Kubernetes' `runtime.Unknown`.
#[derive(Message)]
pub(crate) struct Envelope {
    #[prost(message, required, tag = "1")]
    pub(crate) type_meta: TypeMeta,
    #[prost(bytes, tag = "2")]
    pub(crate) raw: Vec<u8>,
}

#[derive(Message)]
pub(crate) struct TypeMeta {
    #[prost(string, tag = "1")]
    pub(crate) api_version: String,
    #[prost(string, tag = "2")]
    pub(crate) kind: String,
}

/// The part that the messages of all kinds share.
#[derive(Message)]
struct AnyKind {
    #[prost(message, required, tag = "1")]
    metadata: Metadata,
}

impl Stored {
    /// `None` if the value is not Kubernetes'. Protobuf counts by its first bytes, even if the rest is malformed.
    pub fn of(value: &[u8]) -> Option<Stored> {
        if let Some(encryption) = Encryption::of(value) {
            return Some(Stored::Encrypted(encryption));
        }
        if value.starts_with(PROTOBUF_MAGIC) {
            return Some(Stored::Plain(Head::of_protobuf(value).unwrap_or_default()));
        }
        let head = if value.starts_with(cbor::MAGIC) {
            serde_json::from_value(cbor::decode(value)?).ok()
        } else if value.starts_with(b"{") {
            serde_json::from_slice(value).ok()
        } else {
            None
        };
        head.map(Stored::Plain)
    }

    /// `None` if it is encrypted.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        match self {
            Stored::Plain(head) => Some(&head.metadata),
            Stored::Encrypted(_) => None,
        }
    }

    /// Whether the object is known to be marked for deletion.
    pub fn is_terminating(&self) -> bool {
        self.metadata().is_some_and(|metadata| metadata.deletion_timestamp.is_some())
    }
}

impl Head {
    /// Whether the object has this built-in kind. A custom resource may have a kind of the same name.
    pub(crate) fn is(&self, kind: &str) -> bool {
        let group = self.api_version.split_once('/').map_or("", |(group, _)| group);
        self.kind == kind && (!group.contains('.') || group.ends_with(".k8s.io"))
    }

    fn of_protobuf(value: &[u8]) -> Option<Head> {
        let Envelope { type_meta: TypeMeta { api_version, kind }, raw } = Envelope::of(value)?;
        Some(Head { api_version, kind, metadata: AnyKind::decode(&raw[..]).ok()?.metadata })
    }
}

impl Envelope {
    pub(crate) fn of(value: &[u8]) -> Option<Envelope> {
        Envelope::decode(value.strip_prefix(PROTOBUF_MAGIC)?).ok()
    }
}

impl From<serde::de::IgnoredAny> for Present {
    fn from(_: serde::de::IgnoredAny) -> Present {
        Present {}
    }
}

impl Encryption {
    /// Reads `k8s:enc:PROVIDER:VERSION:KEY:`. `None` if the value is not encrypted.
    pub fn of(value: &[u8]) -> Option<Encryption> {
        let rest = value.strip_prefix(ENCRYPTED_MAGIC)?;
        let start = &rest[..rest.len().min(ENCRYPTION_BYTES)];
        let mut parts = start.split(|byte| *byte == b':').map(<[u8]>::escape_ascii);
        let mut part = || parts.next().map(|part| part.to_string()).unwrap_or_default();
        Some(Encryption { provider: format!("{}:{}", part(), part()), key_name: part() })
    }
}

impl fmt::Display for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the key \"{}\" of {}", self.key_name, self.provider)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{bytes, protobuf};

    fn metadata(value: &[u8]) -> Metadata {
        let Some(Stored::Plain(head)) = Stored::of(value) else { panic!("a plain value") };
        head.metadata
    }

    #[test]
    fn protobuf_and_json_give_the_same_metadata() {
        let fields = [bytes(1, "a"), bytes(9, [8, 1]), bytes(13, bytes(4, "o")), bytes(14, "f")];
        let json = br#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a",
            "deletionTimestamp": "t", "ownerReferences": [{"uid": "o"}], "finalizers": ["f"]}}"#;
        for value in [&protobuf("v1", "Pod", &[bytes(1, fields.concat())])[..], json] {
            let found = metadata(value);
            let texts = [&found.name, &found.owner_references[0].uid, &found.finalizers[0]];
            assert_eq!(texts, ["a", "o", "f"]);
            assert!(found.deletion_timestamp.is_some());
        }
    }

    #[test]
    fn other_values_are_not_kubernetes() {
        let values: [&[u8]; _] = [
            b"",
            b"k8s",
            b"{",
            br#"{"kind": "Pod", "metadata": {}}"#,
            br#"{"apiVersion": "v1", "kind": "Pod"}"#,
            br#"["v1", "Pod", {}]"#,
            b"\xd9\xd9\xf7\xa0",
        ];
        for value in values {
            assert!(Stored::of(value).is_none(), "{}", value.escape_ascii());
        }
        assert!(Stored::of(b"k8s\0damaged").is_some());
    }
}
