//! Encodes watch responses from changes that are stored in their encoded form.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use etcd_grpc::response_body::Held;
use etcd_grpc::unary_fast_path::check_len;
use etcd_mvcc::{Kind, field_bytes};
use etcd_namespace::ForeignKey;
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::grpc_framing::{PREFIX_BYTES, put_prefix};
use etcd_proto::mvccpb::event::EventType;
use etcd_watch::{Change, Changed};
use prost::Message as _;
use prost::encoding::{
    WireType, encode_key, encode_varint, encoded_len_varint, int32, int64, key_len,
};
use tonic::Status;

use crate::Error;
use crate::call::response_header::Header;
use crate::call::scope::Scope;

/// A frame ends after the event that takes it to this length. A longer record is not copied, unless its event has a `prev_kv`.
pub(crate) const FRAME_BYTES: usize = 32 << 10;
/// A frame of this length is likely to become full.
const LONG_BYTES: usize = 8 << 10;

/// The fields of a response with changes.
const WATCH_ID: u32 = 2;
const EVENTS: u32 = 11;
/// The fields of an event.
const EVENT_TYPE: u32 = 1;
const EVENT_KV: u32 = 2;
const EVENT_PREV_KV: u32 = 3;

/// A `WatchResponse`, decoded or encoded.
#[derive(Debug)]
pub(crate) enum EncodedWatchResponse {
    /// A response without events.
    Message(Header, Box<WatchResponse>),
    /// A response with the events of changes, whose encoded form all watchers share.
    Changed(Header, Changed, Option<Box<PrevKvs>>),
    /// A part of responses that are encoded already, with their prefixes.
    Part(Bytes),
}

/// The `prev_kv` fields of a response's events, and the memory that is reserved for the response.
#[derive(Debug)]
pub(crate) struct PrevKvs {
    /// The previous record of each change.
    pub(crate) previous: Vec<Option<Bytes>>,
    pub(crate) memory: Option<Held>,
}

impl EncodedWatchResponse {
    /// A response without events, whose header is replaced.
    pub(crate) fn message(header: Header, response: WatchResponse) -> EncodedWatchResponse {
        EncodedWatchResponse::Message(header, Box::new(WatchResponse { header: None, ..response }))
    }

    pub(crate) fn has_reservation(&self) -> bool {
        matches!(self, EncodedWatchResponse::Changed(.., Some(prev_kvs)) if prev_kvs.memory.is_some())
    }

    /// The number of events.
    pub(crate) fn events(&self) -> usize {
        match self {
            EncodedWatchResponse::Changed(_, changed, _) => changed.count(),
            EncodedWatchResponse::Message(..) | EncodedWatchResponse::Part(_) => 0,
        }
    }

    /// Appends gRPC's prefix and the fields before the events.
    ///
    /// # Errors
    /// The message is too long to be sent.
    pub(crate) fn encode_start(
        &self,
        encoder: &EventEncoder,
        headers: &mut HeaderCache,
        target: &mut BytesMut,
    ) -> Result<(), Status> {
        let (header, len) = match self {
            EncodedWatchResponse::Message(header, fields) => (header, fields.encoded_len()),
            EncodedWatchResponse::Changed(header, changed, prev_kvs) => {
                let lens = events(changed, prev_kvs.as_deref(), 0)
                    .map(|(change, previous)| encoder.field_len(change, previous.map(Bytes::len)));
                (header, id_len(changed.id) + lens.sum::<usize>())
            }
            EncodedWatchResponse::Part(_) => return Ok(()),
        };
        let header = headers.field(header);
        check_len(header.len() + len)?;
        // A frame of several long responses grows once, since each growth copies it.
        let is_long = target.len() >= LONG_BYTES;
        let rest = if is_long { FRAME_BYTES.saturating_sub(target.len()) } else { 0 };
        let needed = PREFIX_BYTES + header.len() + len.min(FRAME_BYTES);
        if target.capacity() - target.len() < needed {
            target.reserve(needed + rest);
        }
        put_prefix(header.len() + len, target);
        target.put_slice(header);
        match self {
            EncodedWatchResponse::Message(_, fields) => fields.encode_raw(target),
            EncodedWatchResponse::Changed(_, Changed { id: 0, .. }, _)
            | EncodedWatchResponse::Part(_) => {}
            EncodedWatchResponse::Changed(_, changed, _) => {
                int64::encode(WATCH_ID, &changed.id, target)
            }
        }
        Ok(())
    }

    /// Appends the events from `next` on until the frame is full. Returns a long record that was
    /// not copied, and must follow the frame.
    pub(crate) fn encode_events(
        &self,
        encoder: &EventEncoder,
        next: &mut usize,
        target: &mut BytesMut,
    ) -> Result<Option<Bytes>, Error> {
        let EncodedWatchResponse::Changed(_, changed, prev_kvs) = self else { return Ok(None) };
        let mut events = events(changed, prev_kvs.as_deref(), *next);
        while target.len() < FRAME_BYTES
            && let Some((change, previous)) = events.next()
        {
            *next += 1;
            let rest = encoder.put_field_start(change, previous.map(Bytes::len), target)?;
            if change.record.len() > FRAME_BYTES && previous.is_none() {
                return Ok(Some(change.record.slice(rest..)));
            }
            target.put_slice(&change.record[rest..]);
            if let Some(previous) = previous {
                let rest = encoder.put_previous_start(previous, target)?;
                target.put_slice(&previous[rest..]);
            }
        }
        Ok(None)
    }
}

/// Caches the last encoded header of a stream. All responses at one revision have the same header.
#[derive(Debug, Default)]
pub(crate) struct HeaderCache {
    header: Header,
    field: Vec<u8>,
}

impl HeaderCache {
    /// The encoded field with this header.
    fn field(&mut self, header: &Header) -> &[u8] {
        if self.field.is_empty() || self.header != *header {
            self.header = *header;
            self.field.clear();
            header.put_field(&mut self.field);
        }
        &self.field
    }
}

/// The changes from `first` on, each with its previous record.
fn events<'a>(
    changed: &'a Changed,
    prev_kvs: Option<&'a PrevKvs>,
    first: usize,
) -> impl Iterator<Item = (&'a Change, Option<&'a Bytes>)> {
    let previous = move |index: usize| prev_kvs?.previous.get(index)?.as_ref();
    changed.iter().skip(first).zip(first..).map(move |(change, index)| (change, previous(index)))
}

fn id_len(id: i64) -> usize {
    if id == 0 { 0 } else { int64::encoded_len(WATCH_ID, &id) }
}

fn event_type(change: &Change) -> EventType {
    match change.kind {
        Kind::Put => EventType::Put,
        Kind::Tombstone => EventType::Delete,
    }
}

/// Encodes the events of one stream. The records that all watchers share lose the prefix of its keyspace as they are
/// copied. A `previous` argument is the stored length of the event's previous record.
#[derive(Clone)]
pub(crate) struct EventEncoder {
    cut: Option<Arc<Scope>>,
    /// What each record loses.
    prefix_len: usize,
}

impl EventEncoder {
    pub(crate) fn new(cut: Option<&Arc<Scope>>) -> EventEncoder {
        EventEncoder { cut: cut.cloned(), prefix_len: cut.map_or(0, |scope| scope.prefix.len()) }
    }

    /// The length of an event with its field's key and length.
    pub(crate) fn field_len(&self, change: &Change, previous: Option<usize>) -> usize {
        let len = self.event_len(change, previous);
        key_len(EVENTS) + encoded_len_varint(len as u64) + len
    }

    /// Appends the start of an event. Returns where the part of its record begins that must follow.
    pub(crate) fn put_field_start(
        &self,
        change: &Change,
        previous: Option<usize>,
        target: &mut impl BufMut,
    ) -> Result<usize, Error> {
        encode_key(EVENTS, WireType::LengthDelimited, target);
        encode_varint(self.event_len(change, previous) as u64, target);
        let event_type = event_type(change);
        if event_type != EventType::Put {
            int32::encode(EVENT_TYPE, &(event_type as i32), target);
        }
        self.put_record_start(EVENT_KV, &change.record, target)
    }

    /// Like [`EventEncoder::put_field_start`], for the field with a previous record.
    pub(crate) fn put_previous_start(
        &self,
        record: &[u8],
        target: &mut impl BufMut,
    ) -> Result<usize, Error> {
        self.put_record_start(EVENT_PREV_KV, record, target)
    }

    #[inline]
    fn put_record_start(
        &self,
        field: u32,
        record: &[u8],
        target: &mut impl BufMut,
    ) -> Result<usize, Error> {
        encode_key(field, WireType::LengthDelimited, target);
        encode_varint(self.sent_len(record.len()) as u64, target);
        let Some(scope) = &self.cut else { return Ok(0) };
        let (head, rest) = scope.namespace.split_record(record).ok_or(ForeignKey)?;
        target.put_slice(&head);
        Ok(rest)
    }

    fn event_len(&self, change: &Change, previous: Option<usize>) -> usize {
        let event_type = match event_type(change) {
            EventType::Put => 0,
            other => int32::encoded_len(EVENT_TYPE, &(other as i32)),
        };
        let field = |stored_len| field_bytes(self.sent_len(stored_len));
        event_type + field(change.record.len()) + previous.map_or(0, field)
    }

    fn sent_len(&self, stored_len: usize) -> usize {
        stored_len.saturating_sub(self.prefix_len)
    }
}

#[cfg(test)]
mod tests {
    use etcd_mvcc::KeyRange;
    use etcd_proto::etcdserverpb::{DeleteRangeRequest, ResponseHeader};
    use etcd_proto::grpc_framing::with_prefix;
    use etcd_proto::mvccpb::Event;
    use etcd_watch::{Filter, Interest, Notification};

    use super::*;
    use crate::harness::Harness;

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
        let encoder = EventEncoder::new(None);
        let cases = [(0, 5), (1, 5), (i64::MAX, 6), (-1, 0)];
        for ((id, revision), has_previous) in
            cases.into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let header =
                ResponseHeader { revision, ..harness.services.components.headers.header(0) };
            let changed = changes(&harness, id).await;
            let mvcc = has_previous.then_some(&harness.views.mvcc);
            let events = changed.iter().map(|change| Event {
                r#type: event_type(change) as i32,
                kv: Some(change.kv.clone()),
                prev_kv: mvcc.and_then(|mvcc| change.previous(mvcc)),
            });
            let fields = WatchResponse { header: Some(header), watch_id: id, ..Default::default() };
            let whole = WatchResponse { events: events.collect(), ..fields.clone() };
            assert_eq!(whole.events.len(), 4);
            assert_eq!(whole.events[3].prev_kv.is_some(), has_previous);
            let prev_kvs = mvcc.map(|mvcc| {
                let previous = changed.iter().map(|it| it.previous_record(mvcc)).collect();
                Box::new(PrevKvs { previous, memory: None })
            });
            for (response, expected) in [
                (EncodedWatchResponse::Changed(header.into(), changed, prev_kvs), whole),
                (EncodedWatchResponse::message(header.into(), fields.clone()), fields),
            ] {
                let (mut encoded, mut next) = (BytesMut::new(), 0);
                response.encode_start(&encoder, &mut headers, &mut encoded).expect("it is short");
                assert_eq!(response.encode_events(&encoder, &mut next, &mut encoded), Ok(None));
                assert_eq!(encoded, with_prefix(&expected.encode_to_vec()));
                assert_eq!([next, response.events()], [expected.events.len(); 2]);
            }
        }
    }
}
