//! Makes the events of watch responses.

use etcd_proto::mvccpb::{Event, KeyValue};
use etcd_watch::{Change, Changed};

use crate::watch::encoder::event_type;

/// The events of changes. They share the memory of keys and values.
pub(crate) fn events(
    changed: &Changed,
    mut previous: impl FnMut(&Change) -> Option<KeyValue>,
) -> Vec<Event> {
    let mut events = Vec::with_capacity(changed.count());
    events.extend(changed.iter().map(|change| Event {
        r#type: event_type(change) as i32,
        kv: Some(change.kv.clone()),
        prev_kv: previous(change),
    }));
    events
}

/// Like [`events`], but keeps no more previous values than `limit` bytes allow. Also returns the
/// memory that all events take while they are sent: if that exceeds the limit, they are incomplete.
pub(crate) fn events_within(
    changed: &Changed,
    limit: usize,
    previous: impl Fn(&Change) -> Option<KeyValue>,
) -> (Vec<Event>, usize) {
    let (mut bytes, mut longest) = (0, 0);
    let events = events(changed, |change| {
        let previous = previous(change);
        let len =
            change.record.len() + previous.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        bytes += size_of::<Event>() + len;
        longest = len.max(longest);
        previous.filter(|_| bytes <= limit)
    });
    (events, bytes + longest)
}
