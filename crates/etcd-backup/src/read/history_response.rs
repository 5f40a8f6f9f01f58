//! Converts a page of archived changes to a response of the history service.

use etcd_proto::historypb::{Author, Change, ChangesResponse, Gap};
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use prost::{DecodeError, Message as _};

use crate::read::history::{HistoryPage, KeyChange};

impl HistoryPage {
    /// The changes before the first gap, or that gap if there are none.
    ///
    /// # Errors
    /// A record is no key-value.
    pub fn to_response(&self) -> Result<ChangesResponse, DecodeError> {
        let gap = self.gaps.first();
        let known =
            self.changes.partition_point(|it| gap.is_none_or(|gap| it.revision < *gap.start()));
        if let (0, Some(gap)) = (known, gap) {
            let (first_revision, last_revision) = gap.clone().into_inner();
            let reason = "compacted, and not in the archive".to_owned();
            let gap = Some(Gap { first_revision, last_revision, reason });
            return Ok(ChangesResponse {
                gap,
                next_revision: last_revision + 1,
                ..Default::default()
            });
        }
        let revisions = self.changes[..known].chunk_by(|one, next| one.revision == next.revision);
        Ok(ChangesResponse {
            changes: revisions.map(change).collect::<Result<_, _>>()?,
            next_revision: gap.map(|gap| *gap.start()).or(self.next_revision).unwrap_or(0),
            ..ChangesResponse::default()
        })
    }
}

fn change(keys: &[KeyChange]) -> Result<Change, DecodeError> {
    let KeyChange { revision, time_micros, ref author, .. } = keys[0];
    let events = keys.iter().map(|key| {
        let kv = KeyValue { mod_revision: revision, ..KeyValue::decode(key.record.clone())? };
        let kind = if key.is_delete { EventType::Delete } else { EventType::Put };
        Ok(Event { r#type: kind.into(), kv: Some(kv), prev_kv: None })
    });
    let author = Author::decode(author.clone()).ok().filter(|it| *it != Author::default());
    Ok(Change {
        revision,
        time_micros,
        author,
        events: events.collect::<Result<_, DecodeError>>()?,
    })
}
