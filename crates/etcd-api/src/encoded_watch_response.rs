//! Encodes watch responses from changes that are stored in their encoded form.

use bytes::BufMut;
use etcd_mvcc::Kind;
use etcd_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use etcd_proto::mvccpb::event::EventType;
use etcd_watch::{Change, Changed};
use prost::Message as _;
use prost::encoding::{
    WireType, encode_key, encode_varint, encoded_len_varint, int32, int64, key_len, message,
};

/// The fields of a response with changes.
const HEADER: u32 = 1;
const WATCH_ID: u32 = 2;
pub(crate) const EVENTS: u32 = 11;
/// The fields of an event.
const EVENT_TYPE: u32 = 1;
const EVENT_KV: u32 = 2;

/// A `WatchResponse`, decoded or encoded.
#[derive(Debug)]
pub(crate) enum EncodedWatchResponse {
    Message(Box<WatchResponse>),
    /// A response with the events of changes, whose encoded form all watchers share.
    Changed(ResponseHeader, Changed),
}

impl EncodedWatchResponse {
    pub(crate) fn message(response: WatchResponse) -> EncodedWatchResponse {
        EncodedWatchResponse::Message(Box::new(response))
    }

    /// The number of events.
    pub(crate) fn events(&self) -> usize {
        match self {
            EncodedWatchResponse::Message(response) => response.events.len(),
            EncodedWatchResponse::Changed(_, changed) => changed.count(),
        }
    }

    /// The length of the encoded message.
    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            EncodedWatchResponse::Message(response) => response.encoded_len(),
            EncodedWatchResponse::Changed(header, changed) => {
                let events: usize = changed.iter().map(field_len).sum();
                message::encoded_len(HEADER, header) + id_len(changed.id) + events
            }
        }
    }

    /// Appends the encoded message.
    pub(crate) fn encode(&self, headers: &mut HeaderCache, target: &mut impl BufMut) {
        match self {
            EncodedWatchResponse::Message(response) => response.encode_raw(target),
            EncodedWatchResponse::Changed(header, changed) => {
                target.put_slice(headers.field(header));
                if changed.id != 0 {
                    int64::encode(WATCH_ID, &changed.id, target);
                }
                changed.iter().for_each(|change| put_field(change, target));
            }
        }
    }
}

/// Caches the last encoded header of a stream. All responses at one revision have the same header.
#[derive(Debug, Default)]
pub(crate) struct HeaderCache {
    header: ResponseHeader,
    field: Vec<u8>,
}

impl HeaderCache {
    /// The encoded field with this header.
    fn field(&mut self, header: &ResponseHeader) -> &[u8] {
        if self.field.is_empty() || self.header != *header {
            self.header = *header;
            self.field.clear();
            message::encode(HEADER, header, &mut self.field);
        }
        &self.field
    }
}

fn id_len(id: i64) -> usize {
    if id == 0 { 0 } else { int64::encoded_len(WATCH_ID, &id) }
}

pub(crate) fn event_type(change: &Change) -> EventType {
    match change.kind {
        Kind::Put => EventType::Put,
        Kind::Tombstone => EventType::Delete,
    }
}

/// The length of a change's event.
fn event_len(change: &Change) -> usize {
    let event_type = match event_type(change) {
        EventType::Put => 0,
        other => int32::encoded_len(EVENT_TYPE, &(other as i32)),
    };
    event_type + prost::encoding::bytes::encoded_len(EVENT_KV, &change.record)
}

/// The length of the event with its field's key and length.
fn field_len(change: &Change) -> usize {
    let len = event_len(change);
    key_len(EVENTS) + encoded_len_varint(len as u64) + len
}

fn put_field(change: &Change, target: &mut impl BufMut) {
    encode_key(EVENTS, WireType::LengthDelimited, target);
    encode_varint(event_len(change) as u64, target);
    let event_type = event_type(change);
    if event_type != EventType::Put {
        int32::encode(EVENT_TYPE, &(event_type as i32), target);
    }
    encode_key(EVENT_KV, WireType::LengthDelimited, target);
    encode_varint(change.record.len() as u64, target);
    target.put_slice(&change.record);
}

#[cfg(test)]
mod tests {
    use etcd_mvcc::KeyRange;
    use etcd_proto::etcdserverpb::DeleteRangeRequest;
    use etcd_watch::{Filter, Interest, Notification};

    use super::*;
    use crate::harness::Harness;
    use crate::watch_response::events;

    /// All changes of keys below `c`, for a watcher with this id.
    async fn changes(harness: &Harness, id: i64) -> Changed {
        let mut stream = harness.views.hub.stream();
        let range = KeyRange::new("a".into(), "c".into());
        let interest = Interest { range, start_revision: 1, filter: Filter::default() };
        stream.watch(id, interest).expect("a watcher");
        let Notification::Changed(changed) = stream.next().await.expect("a readable store") else {
            panic!("there are changes");
        };
        changed
    }

    #[tokio::test]
    async fn the_encoding_is_that_of_the_whole_message() {
        let harness = Harness::alone().await;
        harness.put("a", "1").await;
        harness.put("b", "").await;
        harness.put("a", "2").await;
        let delete = DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() };
        harness.kv().delete_range(delete).await.expect("a delete");
        let mut headers = HeaderCache::default();
        for (id, revision) in [(0, 5), (1, 5), (i64::MAX, 6), (-1, 0)] {
            let header = ResponseHeader { revision, ..harness.api.header(0) };
            let changed = changes(&harness, id).await;
            let response = WatchResponse {
                header: Some(header),
                watch_id: id,
                events: events(&changed, |_| None),
                ..WatchResponse::default()
            };
            assert_eq!(response.events.len(), 4);
            let responses = [
                EncodedWatchResponse::Changed(header, changed),
                EncodedWatchResponse::message(response.clone()),
            ];
            for encoded_response in responses {
                let mut encoded = Vec::new();
                encoded_response.encode(&mut headers, &mut encoded);
                assert_eq!(encoded, response.encode_to_vec());
                assert_eq!(
                    (encoded_response.encoded_len(), encoded_response.events()),
                    (encoded.len(), 4)
                );
            }
        }
    }
}
