//! Makes the events of watch responses.

use etcd_proto::mvccpb::{Event, KeyValue};
use etcd_watch::{Change, Changed};

use crate::watch::encoder::event_type;

/// The events of changes, which share the memory of keys and values, and what they take while they are sent. `None` as
/// soon as that exceeds `limit` bytes.
pub(crate) fn events_within(
    changed: &Changed,
    limit: usize,
    previous: impl Fn(&Change) -> Option<KeyValue>,
) -> Option<(Vec<Event>, usize)> {
    let (mut events, mut bytes) = (Vec::with_capacity(changed.count()), 0);
    for change in changed.iter() {
        let prev_kv = previous(change);
        let previous_bytes = prev_kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        bytes += size_of::<Event>() + change.record.len() + previous_bytes;
        if bytes > limit {
            return None;
        }
        events.push(Event {
            r#type: event_type(change) as i32,
            kv: Some(change.kv.clone()),
            prev_kv,
        });
    }
    Some((events, bytes))
}
