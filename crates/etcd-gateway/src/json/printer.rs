//! Transcodes a protobuf message to JSON while it arrives, so that it is never whole.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Buf as _, BytesMut};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor};

use crate::json::from_proto::Object;

/// Prints one message.
pub(crate) struct JsonPrinter {
    /// The messages that have begun, the innermost last.
    open: Vec<OpenMessage>,
    /// How many bytes of a value are still to be printed as base64.
    value_left: usize,
}

struct OpenMessage {
    descriptor: MessageDescriptor,
    object: Object,
    /// The bytes of its fields that have not begun.
    left: usize,
}

impl JsonPrinter {
    /// Begins a message of `len` bytes.
    pub(crate) fn new(
        descriptor: MessageDescriptor,
        len: usize,
        text: &mut Vec<u8>,
    ) -> JsonPrinter {
        let mut printer = JsonPrinter { open: Vec::new(), value_left: 0 };
        printer.enter(descriptor, len, text);
        printer
    }

    fn enter(&mut self, descriptor: MessageDescriptor, left: usize, text: &mut Vec<u8>) {
        text.push(b'{');
        self.open.push(OpenMessage { descriptor, object: Object::default(), left });
    }

    /// Takes as much of `input` as it can. Returns whether the message has ended.
    pub(crate) fn print(
        &mut self,
        input: &mut BytesMut,
        text: &mut Vec<u8>,
    ) -> Result<bool, String> {
        while self.print_value(input, text) {
            let Some(message) = self.open.last_mut() else { return Ok(true) };
            if message.left == 0 {
                message.object.close(text);
                self.open.pop();
                continue;
            }
            let Some((number, start, len)) = peek_field(input) else { break };
            let left =
                message.left.checked_sub(start + len).ok_or("a field of a response is too long")?;
            if input.len() >= start + len {
                message.left = left;
                let mut field = input.split_to(start + len).freeze();
                message.object.print_field(&message.descriptor, &mut field, text)?;
                continue;
            }
            let field = message.descriptor.get_field(number);
            let Some(field) =
                field.filter(|field| matches!(field.kind(), Kind::Message(_) | Kind::Bytes))
            else {
                break;
            };
            message.left = left;
            message.object.start_value(&field, text);
            input.advance(start);
            if let Kind::Message(inner) = field.kind() {
                self.enter(inner, len, text);
            } else {
                text.push(b'"');
                self.value_left = len;
            }
        }
        Ok(false)
    }

    /// Prints the next part of a bytes field as base64. Returns whether the field is complete.
    fn print_value(&mut self, input: &mut BytesMut, text: &mut Vec<u8>) -> bool {
        if self.value_left > 0 {
            // Groups of three bytes need no padding.
            let len =
                if input.len() < self.value_left { input.len() / 3 * 3 } else { self.value_left };
            text.extend_from_slice(BASE64_STANDARD.encode(input.split_to(len)).as_bytes());
            self.value_left -= len;
            text.extend((self.value_left == 0).then_some(b'"'));
        }
        self.value_left == 0
    }
}

/// The number of the next field, the bytes of its key and its length or number, and those that
/// follow them; `None` until these have arrived. No response has a field of a fixed width.
fn peek_field(input: &[u8]) -> Option<(u32, usize, usize)> {
    let mut rest = input;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let value = decode_varint(&mut rest).ok()?;
    let len =
        if wire_type == WireType::LengthDelimited { usize::try_from(value).ok()? } else { 0 };
    Some((number, input.len() - rest.len(), len))
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::WatchResponse;
    use etcd_proto::mvccpb::{Event, KeyValue};
    use prost::Message as _;
    use prost_reflect::DescriptorPool;

    use super::*;
    use crate::json::from_proto::print;

    #[test]
    fn the_text_does_not_depend_on_how_the_message_arrives() {
        let kv =
            |len| Some(KeyValue { value: vec![7; len].into(), version: 300, ..Default::default() });
        let events =
            [0, 1, 2, 200].map(|len| Event { kv: kv(len), prev_kv: kv(5), r#type: 1 }).into();
        let wire = WatchResponse { events, cancel_reason: "äö".into(), ..Default::default() }
            .encode_to_vec();
        let pool = DescriptorPool::decode(etcd_proto::DESCRIPTORS).expect("descriptors");
        let descriptor = pool.get_message_by_name("etcdserverpb.WatchResponse").expect("a message");
        let mut expected = Vec::new();
        print(&descriptor, wire.clone().into(), &mut expected).expect("a valid message");
        for size in 1..=wire.len() {
            let (mut input, mut text) = (BytesMut::new(), Vec::new());
            let mut printer = JsonPrinter::new(descriptor.clone(), wire.len(), &mut text);
            let last = wire.chunks(size).position(|chunk| {
                input.extend_from_slice(chunk);
                printer.print(&mut input, &mut text).expect("a valid message")
            });
            assert_eq!((last, &text), (Some((wire.len() - 1) / size), &expected));
        }
    }
}
