//! Events that are encoded once for all their watchers.

use std::ops::Range;

use bytes::Bytes;
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::mvccpb::Event;
use prost::Message as _;
use prost::encoding::message;

/// The field `events` of `WatchResponse`, which is its last one.
const EVENTS: u32 = 11;

/// Events in the order of their revisions, as fields of a response.
pub(crate) struct EncodedEvents {
    fields: Bytes,
    /// Each revision, and where its fields end.
    ends: Vec<(i64, usize)>,
}

/// A response for a client.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Response {
    /// All but the events.
    pub(crate) head: WatchResponse,
    events: Bytes,
    /// The revision of the last event.
    pub(crate) last_revision: Option<i64>,
}

pub(crate) fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

impl EncodedEvents {
    pub(crate) fn new(events: &[Event]) -> EncodedEvents {
        let mut fields = Vec::with_capacity(message::encoded_len_repeated(EVENTS, events));
        let ends = events.chunk_by(|one, other| revision(one) == revision(other)).map(|same| {
            message::encode_repeated(EVENTS, same, &mut fields);
            (revision(&same[0]), fields.len())
        });
        EncodedEvents { ends: ends.collect(), fields: fields.into() }
    }

    /// The memory that they take.
    pub(crate) fn bytes(&self) -> usize {
        self.fields.len() + size_of_val(&self.ends[..])
    }

    /// A response with the events of some revisions, if there are any.
    pub(crate) fn response(&self, head: WatchResponse, revisions: Range<i64>) -> Option<Response> {
        let last_before = |end: i64| self.ends[..self.ends.partition_point(|it| it.0 < end)].last();
        let start = last_before(revisions.start).map_or(0, |it| it.1);
        let &(last, end) = last_before(revisions.end).filter(|it| it.1 > start)?;
        Some(Response { head, events: self.fields.slice(start..end), last_revision: Some(last) })
    }
}

impl From<WatchResponse> for Response {
    fn from(head: WatchResponse) -> Response {
        Response { head, ..Response::default() }
    }
}

impl Response {
    pub(crate) fn encode(&self) -> Bytes {
        let mut message = Vec::with_capacity(self.head.encoded_len() + self.events.len());
        self.head.encode_raw(&mut message);
        message.extend_from_slice(&self.events);
        message.into()
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn responses_share_the_bytes_of_their_events_and_are_encoded_as_usual() {
        let events = [3, 3, 5, 8].map(|mod_revision| Event {
            kv: Some(KeyValue { mod_revision, value: "v".into(), ..KeyValue::default() }),
            ..Event::default()
        });
        let (encoded, head) = (EncodedEvents::new(&events), WatchResponse::default());
        let head = WatchResponse { watch_id: 7, ..head };
        for (revisions, part) in [(0..9, 0..4), (3..5, 0..2), (4..8, 2..3), (8..99, 3..4)] {
            let response = encoded.response(head.clone(), revisions).expect("events");
            assert!(encoded.fields.as_ptr_range().contains(&response.events.as_ptr()));
            let usual = WatchResponse { events: events[part].to_vec(), ..head.clone() };
            assert_eq!(response.encode(), usual.encode_to_vec());
        }
        assert!(
            [0..3, 6..8, 9..99].into_iter().all(|it| encoded.response(head.clone(), it).is_none())
        );
    }
}
