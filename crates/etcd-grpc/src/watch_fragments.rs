//! Splits long watch responses into fragments.

use etcd_proto::etcdserverpb::WatchResponse;
use prost::Message as _;
use prost::encoding::message;

/// The field `events` of `WatchResponse`.
const EVENTS: u32 = 11;

/// Splits a response into fragments of less than `max_bytes`. A larger event has a fragment of its
/// own. All fragments but the last have the flag `fragment`.
pub fn fragments(mut response: WatchResponse, max_bytes: usize) -> Vec<WatchResponse> {
    if response.encoded_len() < max_bytes || response.events.len() < 2 {
        return vec![response];
    }
    let events = std::mem::take(&mut response.events);
    let empty = WatchResponse { fragment: true, ..response };
    let empty_bytes = empty.encoded_len();
    let mut fragments = vec![empty.clone()];
    let mut bytes = empty_bytes;
    for event in events {
        let event_bytes = message::encoded_len(EVENTS, &event);
        let last = fragments.last().expect("the list is never empty");
        if !last.events.is_empty() && bytes + event_bytes >= max_bytes {
            fragments.push(empty.clone());
            bytes = empty_bytes;
        }
        bytes += event_bytes;
        fragments.last_mut().expect("the list is never empty").events.push(event);
    }
    fragments.last_mut().expect("the list is never empty").fragment = false;
    fragments
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::ResponseHeader;

    use etcd_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn response(values: &[usize]) -> WatchResponse {
        let event = |bytes: &usize| {
            let kv = KeyValue { value: vec![7; *bytes].into(), ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        WatchResponse {
            header: Some(ResponseHeader { revision: 9, ..ResponseHeader::default() }),
            watch_id: 3,
            events: values.iter().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    /// Checks which values are in the same fragment.
    fn check(values: &[usize], max_bytes: usize, expected: &[&[usize]]) {
        let original = response(values);
        let parts = fragments(original.clone(), max_bytes);
        let sizes = |part: &WatchResponse| -> Vec<_> {
            part.events.iter().map(|event| event.kv.as_ref().expect("a kv").value.len()).collect()
        };
        assert_eq!(parts.iter().map(sizes).collect::<Vec<_>>(), expected);
        for (index, part) in parts.iter().enumerate() {
            assert_eq!(part.fragment, index + 1 < parts.len());
            assert_eq!((part.watch_id, &part.header), (3, &original.header));
            assert!(part.events.len() < 2 || part.encoded_len() < max_bytes);
        }
    }

    #[test]
    fn a_long_response_is_split_before_the_event_that_reaches_the_limit() {
        check(&[100, 100, 100], 1000, &[&[100, 100, 100]]);
        check(&[100, 100, 100], 300, &[&[100, 100], &[100]]);
        check(&[500, 100, 100, 500], 300, &[&[500], &[100, 100], &[500]]);
        check(&[500], 300, &[&[500]]);
        check(&[100, 500], 300, &[&[100], &[500]]);
    }

    #[test]
    fn a_fragment_stays_below_the_limit() {
        let both = WatchResponse { fragment: true, ..response(&[100, 100]) }.encoded_len();
        check(&[100, 100, 0], both + 1, &[&[100, 100], &[0]]);
        check(&[100, 100, 0], both, &[&[100], &[100, 0]]);
    }
}
