//! A decoded object.

use serde_json::{Value, json};

use crate::error::Error;
use crate::stored::{Envelope, Stored};
use crate::{cbor, protobuf, yaml};

/// An object in the version in which it is stored, as the API server would give it in JSON.
#[derive(Debug, Clone, PartialEq)]
pub struct Object(pub(crate) Value);

impl Object {
    /// Decodes a stored value.
    pub fn decode(value: &[u8]) -> Result<Object, Error> {
        if let Stored::Encrypted(encryption) = Stored::of(value).ok_or(Error::Malformed)? {
            return Err(Error::Encrypted(encryption));
        }
        let decoded = if let Some(Envelope { type_meta, raw }) = Envelope::of(value) {
            protobuf::decode(&type_meta.api_version, &type_meta.kind, &raw)
        } else if value.starts_with(cbor::MAGIC) {
            cbor::decode(value)
        } else {
            serde_json::from_slice(value).ok()
        };
        decoded.filter(|it| it["metadata"].is_object()).map(Object).ok_or(Error::Malformed)
    }

    /// The object as `kubectl get` shows it: without `managedFields`, and with its key's revision as its version.
    pub fn into_served(mut self, mod_revision: i64) -> Object {
        self.remove_managed_fields();
        self.0["metadata"]["resourceVersion"] = mod_revision.to_string().into();
        self
    }

    /// Several objects, as `kubectl get` joins them.
    pub fn list(items: Vec<Object>) -> Object {
        let mut list =
            json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}});
        list["items"] = items.into_iter().map(|item| item.0).collect();
        Object(list)
    }

    /// As from `kubectl get -o yaml`.
    pub fn into_yaml(self) -> String {
        yaml::write(&self.0)
    }

    /// One line of JSON.
    pub fn into_json(mut self) -> String {
        self.0.sort_all_objects();
        self.0.to_string()
    }

    pub(crate) fn remove_managed_fields(&mut self) {
        if let Some(metadata) = self.0["metadata"].as_object_mut() {
            metadata.remove("managedFields");
        }
    }

    /// The string at a JSON pointer such as `/spec/group`. A missing one is empty, as in Go.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// The list at a JSON pointer. A missing one is empty.
    pub(crate) fn items(&self, pointer: &str) -> &[Value] {
        self.0.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::samples::{bytes, number, protobuf};

    fn check(value: &[u8], expected: Expect) {
        let text = Object::decode(value).map_or_else(|error| error.to_string(), Object::into_yaml);
        expected.assert_eq(&text);
    }

    fn pod() -> Vec<u8> {
        let metadata = [
            bytes(1, "web"),
            bytes(2, ""),
            bytes(8, number(1, 1_800_000_000)),
            bytes(11, [bytes(1, "a10"), bytes(2, "yes")].concat()),
            bytes(11, [bytes(1, "a9"), bytes(2, "007")].concat()),
        ];
        let port = [number(1, 1), bytes(3, "http")].concat();
        let container = [
            bytes(1, "c"),
            bytes(4, "two\nlines\n"),
            bytes(8, bytes(1, [bytes(1, "cpu"), bytes(2, bytes(1, "50m"))].concat())),
            bytes(10, bytes(1, bytes(3, bytes(1, port)))),
        ];
        let spec = [bytes(2, container.concat()), number(4, 0), number(11, 0), number(25, -1)];
        protobuf("v1", "Pod", &[bytes(1, metadata.concat()), bytes(2, spec.concat())])
    }

    #[test]
    fn protobuf_follows_the_json_tags_of_the_go_types() {
        check(
            &pod(),
            expect![[r#"
            apiVersion: v1
            kind: Pod
            metadata:
              creationTimestamp: "2027-01-15T08:00:00Z"
              labels:
                a9: "007"
                a10: "yes"
              name: web
            spec:
              containers:
              - args:
                - |
                  two
                  lines
                livenessProbe:
                  tcpSocket:
                    port: http
                name: c
                resources:
                  limits:
                    cpu: 50m
              priority: -1
              terminationGracePeriodSeconds: 0
        "#]],
        );
    }

    #[test]
    fn unknown_fields_and_kinds_are_shown_by_number() {
        let fields = [
            bytes(1, bytes(1, "a")),
            bytes(90, "text"),
            bytes(91, [0]),
            number(92, 1),
            number(92, 2),
        ];
        check(
            &protobuf("v1", "ConfigMap", &fields),
            expect![[r##"
            "#90": text
            "#91": base64:AA==
            "#92":
            - 1
            - 2
            apiVersion: v1
            kind: ConfigMap
            metadata:
              name: a
        "##]],
        );
        check(
            &protobuf("future/v9", "Thing", &fields[..2]),
            expect![[r##"
            "#90": text
            apiVersion: future/v9
            kind: Thing
            metadata:
              name: a
        "##]],
        );
    }

    #[test]
    fn cbor_has_strings_as_bytes_and_short_floats() {
        let value = b"\xd9\xd9\xf7\xa5\x4aapiVersion\x44a/v1\x44kind\x41W\x48metadata\xa0\
                      \x41f\xf9\x3e\x00\x41b\xd6\x42hi";
        check(
            value,
            expect![[r#"
            apiVersion: a/v1
            b: aGk=
            f: 1.5
            kind: W
            metadata: {}
        "#]],
        );
    }

    #[test]
    fn an_encrypted_value_is_named_with_its_key() {
        check(
            b"k8s:enc:aescbc:v1:key1:\xff:\0",
            expect![[r#"encrypted with the key "key1" of aescbc:v1"#]],
        );
    }

    #[test]
    fn no_cut_or_changed_value_panics() {
        let pod = pod();
        for at in 0..pod.len() {
            let _ = Object::decode(&pod[..at]).map(Object::into_yaml);
            for byte in [0, 0x0a, 0x7f, 0xff] {
                let mut changed = pod.clone();
                changed[at] = byte;
                let _ = Object::decode(&changed).map(Object::into_yaml);
            }
        }
    }

    #[test]
    fn deep_nesting_is_refused() {
        assert!(Object::decode(&[cbor::MAGIC, &[0x81; 100_000]].concat()).is_err());
        let workload = |depth| {
            let template = (0..depth).fold(Vec::new(), |inner, _| bytes(9, inner));
            let fields = [bytes(1, ""), bytes(2, bytes(3, template))];
            Object::decode(&protobuf("scheduling.k8s.io/v1beta1", "Workload", &fields))
        };
        assert_eq!([10, 5000].map(|depth| workload(depth).is_ok()), [true, false]);
    }
}
