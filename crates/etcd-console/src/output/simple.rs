//! The format `simple` of responses that have keys and values.

use etcd_proto::etcdserverpb::{self as pb, response_op::Response};
use etcd_proto::mvccpb::KeyValue;

use super::Printer;

impl Printer {
    /// A line for each key, and one for each value.
    pub fn pairs(self, kvs: &[KeyValue]) -> Vec<u8> {
        let digit = |nibble: u8| b"0123456789abcdef"[usize::from(nibble)];
        let mut text = Vec::new();
        for kv in kvs {
            for bytes in &[&kv.key, &kv.value][usize::from(self.omits_keys)..] {
                if self.is_hex {
                    text.extend(
                        bytes
                            .iter()
                            .flat_map(|byte| [b'\\', b'x', digit(byte >> 4), digit(byte & 15)]),
                    );
                } else {
                    text.extend_from_slice(bytes);
                }
                text.push(b'\n');
            }
        }
        text
    }

    /// `OK`, and the previous key and value if the response has them.
    pub fn put(self, response: &pb::PutResponse) -> Vec<u8> {
        [b"OK\n".to_vec(), self.pairs(response.prev_kv.as_slice())].concat()
    }

    /// The number of deleted keys, and those that the response has.
    pub fn delete(self, response: &pb::DeleteRangeResponse) -> Vec<u8> {
        [format!("{}\n", response.deleted).into_bytes(), self.pairs(&response.prev_kvs)].concat()
    }

    /// `SUCCESS` or `FAILURE`, and the response of each operation.
    pub fn txn(self, response: &pb::TxnResponse) -> Vec<u8> {
        let mut text = Vec::from(if response.succeeded { "SUCCESS\n" } else { "FAILURE\n" });
        for response in response.responses.iter().flat_map(|op| &op.response) {
            text.push(b'\n');
            text.extend(match response {
                Response::ResponseRange(response) => self.pairs(&response.kvs),
                Response::ResponsePut(response) => self.put(response),
                Response::ResponseDeleteRange(response) => self.delete(response),
                Response::ResponseTxn(response) => self.txn(response),
            });
        }
        text
    }

    /// The type of each event, with its previous and its new key and value.
    pub fn events(self, response: &pb::WatchResponse) -> Vec<u8> {
        let mut text = Vec::new();
        for event in &response.events {
            text.extend(event.r#type().as_str_name().bytes());
            text.push(b'\n');
            text.extend(self.pairs(event.prev_kv.as_slice()));
            text.extend(self.pairs(event.kv.as_slice()));
        }
        text
    }
}
