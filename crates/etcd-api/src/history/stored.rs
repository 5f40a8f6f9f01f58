//! Reads the history that the store still has. All calls may block on storage.

use bytes::Bytes;
use etcd_apply::{Authors, Error, Refusal, Views};
use etcd_input::quote;
use etcd_mvcc::{HistoryLimits, KeyRange, Kind, Revision, UnclearTime};
use etcd_proto::historypb::{
    Author, Change, ChangesRequest, ChangesResponse, Gap, RevisionAtResponse,
};
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use prost::Message as _;

/// The revision of the empty store.
pub(super) const EMPTY_REVISION: i64 = 1;

/// A page of about `max_bytes`. Both revisions of the request must be set.
pub(super) fn changes(
    views: &Views,
    request: &ChangesRequest,
    max_bytes: usize,
) -> Result<ChangesResponse, Error> {
    let (first, last) = (request.first_revision, request.last_revision);
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let mut limits = HistoryLimits { bytes: max_bytes, ..HistoryLimits::default() };
    limits.revisions = limits.revisions.min((last - first + 1) as usize);
    let from = Revision { main: first, sub: request.first_sub_revision };
    let (mut events, mut next) = views.mvcc.changes_within(from, &range, limits)?;
    // A revision with a lost value is a gap, on a page of its own.
    if let Some(lost) = events.iter().find(|it| it.record.is_empty() && !request.keys_only) {
        if lost.revision.main == first {
            return Ok(damaged_revision(lost));
        }
        next = Revision { main: lost.revision.main, sub: 0 };
        events.retain(|event| event.revision.main < next.main);
    }
    let storage = views.mvcc.pinned_storage();
    let mut authors = Authors::new(&storage);
    let mut changes = Vec::new();
    let revisions = events.chunk_by(|one, next| one.revision.main == next.revision.main);
    for events in revisions.take_while(|events| events[0].revision.main <= last) {
        let revision = events[0].revision.main;
        let known = authors.get(revision)?.unwrap_or_default();
        changes.push(Change {
            revision,
            time_micros: known.time_micros,
            author: Author::decode(known.author).ok().filter(|it| *it != Author::default()),
            events: events
                .iter()
                .map(|it| event(it, request.keys_only))
                .collect::<Result<_, _>>()?,
        });
    }
    // A compaction may have taken authors meanwhile.
    if first <= views.mvcc.compact_revision() {
        return Err(Refusal::Compacted.into());
    }
    Ok(ChangesResponse {
        changes,
        next_revision: next.main,
        next_sub_revision: next.sub,
        ..Default::default()
    })
}

fn damaged_revision(lost: &etcd_mvcc::Event) -> ChangesResponse {
    let revision = lost.revision.main;
    let reason = format!("damaged: the value of {} is lost", quote(&lost.key));
    ChangesResponse {
        gap: Some(Gap { first_revision: revision, last_revision: revision, reason }),
        next_revision: revision + 1,
        ..ChangesResponse::default()
    }
}

fn event(change: &etcd_mvcc::Event, keys_only: bool) -> Result<Event, Error> {
    let (kind, mod_revision) = (change.kind, change.revision.main);
    let kv = match keys_only {
        true => Ok(KeyValue { key: Bytes::copy_from_slice(&change.key), ..KeyValue::default() }),
        false => KeyValue::decode(change.record.clone()),
    };
    let kv = kv.map_err(|error| Error::Damaged { table: "key", reason: error.to_string() })?;
    let kind = if kind == Kind::Put { EventType::Put } else { EventType::Delete };
    Ok(Event { r#type: kind.into(), kv: Some(KeyValue { mod_revision, ..kv }), prev_kv: None })
}

/// `settle` may find the revision for a doubtful time.
pub(super) fn revision_at(
    views: &Views,
    time_micros: i64,
    settle: impl FnOnce(UnclearTime) -> Result<i64, UnclearTime>,
) -> Result<Result<RevisionAtResponse, UnclearTime>, Error> {
    let current = views.mvcc.revision();
    let storage = views.mvcc.pinned_storage();
    let mut authors = Authors::new(&storage);
    let revision = match time_micros {
        // With this time etcdctl asks whether the service exists.
        i64::MAX => current,
        _ => match authors.revision_at(time_micros, current)? {
            Ok(revision) => revision.unwrap_or(EMPTY_REVISION),
            Err(unclear) => match settle(unclear) {
                Ok(revision) => revision,
                Err(unclear) => return Ok(Err(unclear)),
            },
        },
    };
    let exact =
        revision == current || authors.get(revision + 1)?.is_some_and(|next| next.time_micros != 0);
    Ok(Ok(RevisionAtResponse { revision, exact, ..Default::default() }))
}

#[cfg(test)]
mod tests {
    use etcd_apply::Applier;
    use etcd_proto::etcdserverpb::InternalRaftRequest;
    use etcd_raft::{Applied, Entry, Payload, Position, Proposal, StateMachine as _};
    use etcd_storage::{Storage, StorageOptions};

    use super::*;
    use crate::harness::put;

    #[test]
    fn changes_keep_their_times_while_a_snapshot_is_installed() {
        const TIME_MICROS: i64 = 1_000_000;
        let directory = tempfile::tempdir().expect("a directory");
        let open = |name| Storage::open(&directory.path().join(name), StorageOptions::default());
        let storage = open("own").expect("a state");
        let snapshot = storage.scratch_directory("received");
        open("other").and_then(|other| other.checkpoint(&snapshot)).expect("a snapshot");
        let (mut applier, views) = Applier::open(storage.clone()).expect("a readable state");
        let command = InternalRaftRequest { put: Some(put("k", "v")), ..Default::default() };
        let proposal = Proposal { id: 1, command: command.encode_to_vec().into(), awaited: true };
        let mut applied = Applied::default();
        applied.position = Position { term: 2, index: 1 };
        let entry =
            Entry { position: applied.position, payload: Payload::Commands(vec![proposal]) };
        applier.apply_timed(&[entry], &[TIME_MICROS], &applied).expect("the storage works");

        applier.hold();
        storage.install(&snapshot).expect("an install");
        let request = ChangesRequest {
            key: "k".into(),
            first_revision: 2,
            last_revision: 2,
            ..ChangesRequest::default()
        };
        let page = changes(&views, &request, 1 << 20).expect("a page");
        assert_eq!(Vec::from_iter(page.changes.iter().map(|it| it.time_micros)), [TIME_MICROS]);
        let found = revision_at(&views, TIME_MICROS, Err).expect("the storage works");
        assert_eq!(found.ok().map(|it| it.revision), Some(2));
    }
}
