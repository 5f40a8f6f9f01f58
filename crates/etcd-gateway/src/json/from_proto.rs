//! Transcodes protobuf to JSON like etcd's gateway: with the original field names, 64-bit numbers
//! as strings, and without unset fields.
//!
//! The input comes from this member, which encodes each field once and the elements of a list
//! consecutively. Messages may nest as deeply as transactions do, whereas existing libraries stop
//! at a depth of 100.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Buf, Bytes};
use etcd_nesting::with_stack;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The nesting depth for which stack space is reserved before each nested message.
const LEVELS: usize = 8;

/// Appends an encoded protobuf message to `text` as JSON.
pub(crate) fn print(
    message: &MessageDescriptor,
    mut wire: Bytes,
    text: &mut Vec<u8>,
) -> Result<(), String> {
    text.push(b'{');
    let mut object = Object::default();
    while wire.has_remaining() {
        object.print_field(message, &mut wire, text)?;
    }
    object.close(text);
    Ok(())
}

/// A JSON object that is being printed.
#[derive(Default)]
pub(crate) struct Object {
    /// The number of the field whose array is open.
    list: Option<u32>,
    has_fields: bool,
}

impl Object {
    /// Takes one field of `message` from `wire`.
    pub(crate) fn print_field(
        &mut self,
        message: &MessageDescriptor,
        wire: &mut Bytes,
        text: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (number, wire_type) = decode_key(wire).map_err(decode_error)?;
        let Some(field) = message.get_field(number) else {
            return skip_field(wire_type, number, wire, DecodeContext::default())
                .map_err(decode_error);
        };
        self.start_value(&field, text);
        print_value(&field, wire_type, wire, text)
    }

    /// Prints what comes before a value of `field`.
    pub(crate) fn start_value(&mut self, field: &FieldDescriptor, text: &mut Vec<u8>) {
        if self.list == Some(field.number()) {
            return text.push(b',');
        }
        if self.list.take().is_some() {
            text.push(b']');
        }
        if std::mem::replace(&mut self.has_fields, true) {
            text.push(b',');
        }
        print_string(field.name(), text);
        text.push(b':');
        if field.is_list() {
            text.push(b'[');
            self.list = Some(field.number());
        }
    }

    pub(crate) fn close(&self, text: &mut Vec<u8>) {
        if self.list.is_some() {
            text.push(b']');
        }
        text.push(b'}');
    }
}

fn print_value(
    field: &FieldDescriptor,
    wire_type: WireType,
    wire: &mut Bytes,
    text: &mut Vec<u8>,
) -> Result<(), String> {
    let number = decode_varint(wire).map_err(decode_error)?;
    if wire_type == WireType::Varint {
        print_number(&field.kind(), number, text);
        return Ok(());
    }
    let length = usize::try_from(number).ok().filter(|length| *length <= wire.len());
    let Some(length) = length.filter(|_| wire_type == WireType::LengthDelimited) else {
        return Err(decode_error("a field extends past the end of its message"));
    };
    let value = wire.split_to(length);
    match field.kind() {
        Kind::Message(message) => return with_stack(LEVELS, || print(&message, value, text)),
        Kind::Bytes => {
            text.push(b'"');
            text.extend_from_slice(BASE64_STANDARD.encode(&value).as_bytes());
            text.push(b'"');
        }
        _ => print_string(&String::from_utf8_lossy(&value), text),
    }
    Ok(())
}

fn print_number(kind: &Kind, number: u64, text: &mut Vec<u8>) {
    let formatted = match kind {
        Kind::Bool => (number != 0).to_string(),
        Kind::Int64 => format!("\"{}\"", number.cast_signed()),
        Kind::Uint64 => format!("\"{number}\""),
        // Negative 32-bit numbers are sign-extended to 64 bits on the wire.
        Kind::Enum(names) => {
            let number = number as i32;
            return match names.get_value(number) {
                Some(value) => print_string(value.name(), text),
                None => text.extend_from_slice(number.to_string().as_bytes()),
            };
        }
        Kind::Int32 => (number as i32).to_string(),
        _ => number.to_string(),
    };
    text.extend_from_slice(formatted.as_bytes());
}

fn print_string(value: &str, text: &mut Vec<u8>) {
    serde_json::to_writer(text, value).expect("writing a string to a Vec cannot fail");
}

fn decode_error(reason: impl std::fmt::Display) -> String {
    format!("cannot decode a response: {reason}")
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::{
        AlarmMember, AlarmResponse, DeleteRangeResponse, HashKvResponse, Member,
        MemberListResponse, RangeResponse, ResponseHeader, StatusResponse,
    };
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message;

    use super::*;
    use crate::json::descriptors::message;

    #[track_caller]
    fn check(name: &str, response: &impl Message, expected: &str) {
        let mut text = Vec::new();
        print(&message(name), response.encode_to_vec().into(), &mut text).expect("printed");
        assert_eq!(String::from_utf8(text).expect("UTF-8"), expected);
    }

    #[test]
    fn messages_are_written_as_etcd_writes_them() {
        let header =
            Some(ResponseHeader { cluster_id: u64::MAX, member_id: 1, revision: -1, raft_term: 0 });
        let kv = KeyValue { key: "a".into(), value: "\u{fb}".into(), ..KeyValue::default() };
        let range = RangeResponse { header, kvs: vec![kv], more: true, count: 1 };
        let expected = "{\"header\":{\"cluster_id\":\"18446744073709551615\",\"member_id\":\"1\",\
                        \"revision\":\"-1\"},\"kvs\":[{\"key\":\"YQ==\",\"value\":\"w7s=\"}],\
                        \"more\":true,\"count\":\"1\"}";
        check("etcdserverpb.RangeResponse", &range, expected);
        check("etcdserverpb.DeleteRangeResponse", &DeleteRangeResponse::default(), "{}");
        let hash = HashKvResponse { hash: 7, ..HashKvResponse::default() };
        check("etcdserverpb.HashKVResponse", &hash, "{\"hash\":7}");
        let member = Member {
            id: 1,
            peer_urls: vec!["http://a".to_owned()],
            is_learner: true,
            ..Member::default()
        };
        let list = MemberListResponse { header: None, members: vec![member] };
        let expected =
            "{\"members\":[{\"ID\":\"1\",\"peerURLs\":[\"http://a\"],\"isLearner\":true}]}";
        check("etcdserverpb.MemberListResponse", &list, expected);
        let alarms = [1, 9].map(|alarm| AlarmMember { member_id: 0, alarm });
        let alarms = AlarmResponse { header: None, alarms: alarms.to_vec() };
        let expected = "{\"alarms\":[{\"alarm\":\"NOSPACE\"},{\"alarm\":9}]}";
        check("etcdserverpb.AlarmResponse", &alarms, expected);
        let status = StatusResponse {
            errors: vec!["a\"\u{1}\u{e9}".to_owned(), String::new()],
            ..StatusResponse::default()
        };
        let expected = "{\"errors\":[\"a\\\"\\u0001\u{e9}\",\"\"]}";
        check("etcdserverpb.StatusResponse", &status, expected);
    }

    #[test]
    fn deeply_nested_messages_are_printed() {
        // In TxnResponse responses are field 3, in ResponseOp a TxnResponse is field 4.
        let mut wire = Vec::new();
        for level in 0..4_000 {
            let mut outer = Vec::new();
            prost::encoding::bytes::encode(3 + (level + 1) % 2, &wire, &mut outer);
            wire = outer;
        }
        let mut text = Vec::new();
        let txn = message("etcdserverpb.TxnResponse");
        print(&txn, wire.into(), &mut text).expect("printed");
        assert!(text.starts_with(b"{\"responses\":[{\"response_txn\":{\"responses\":["));
        assert!(text.ends_with(b"]}}]}"));
    }

    #[test]
    fn a_malformed_message_is_an_error() {
        let txn = message("etcdserverpb.TxnResponse");
        for wire in [&b"\x1a\x05a"[..], b"\x1a", b"\x1d\x00", b"\x0f"] {
            let printed = print(&txn, Bytes::from_static(wire), &mut Vec::new());
            assert!(printed.expect_err("no message").starts_with("cannot decode a response: "));
        }
    }
}
