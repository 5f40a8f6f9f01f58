//! Checks that a client's watchers get only the events that they requested, in order.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_mvcc::{KeyRange, Kind};
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use etcd_watch::{Changed, Filter, Interest, Notification, WatchStream};
use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use tokio::runtime::Runtime;

/// One stream of watchers.
pub(crate) struct Watchers {
    views: Views,
    stream: WatchStream,
    /// The active watchers, each with the last revision that it received.
    active: BTreeMap<i64, (Interest, i64)>,
    /// Runs the history reads of unsynced watchers.
    runtime: Runtime,
}

impl Watchers {
    pub(crate) fn new(views: &Views) -> Watchers {
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
        Watchers {
            views: views.clone(),
            stream: views.hub.stream(),
            active: BTreeMap::new(),
            runtime: runtime.expect("a runtime"),
        }
    }

    /// Handles a create, cancel or progress request.
    pub(crate) fn serve(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create_watcher(create),
            Some(RequestUnion::CancelRequest(cancel)) => {
                let ended = self.stream.cancel(cancel.watch_id);
                assert_eq!(ended.is_some(), self.active.remove(&cancel.watch_id).is_some());
            }
            Some(RequestUnion::ProgressRequest(_)) => self.stream.request_progress(),
            None => {}
        }
    }

    fn create_watcher(&mut self, create: WatchCreateRequest) {
        let WatchCreateRequest { key, range_end, start_revision, filters, watch_id, .. } = create;
        if start_revision < 0 || watch_id < 0 {
            return;
        }
        let key = if key.is_empty() { Bytes::from_static(&[0]) } else { key };
        let leaves_out = |kind: FilterType| filters.contains(&(kind as i32));
        let filter = Filter {
            no_puts: leaves_out(FilterType::Noput),
            no_deletes: leaves_out(FilterType::Nodelete),
        };
        let range = KeyRange::new(key, range_end);
        let interest = Interest { range, start_revision, filter };
        if let Ok(created) = self.stream.watch(watch_id, interest.clone()) {
            let before = if start_revision == 0 { created.revision } else { start_revision - 1 };
            let other = self.active.insert(created.id, (interest, before));
            assert!(other.is_none(), "two watchers with the id {}", created.id);
        }
    }

    /// Checks all notifications that are ready.
    pub(crate) fn check_notifications(&mut self) {
        let _guard = self.runtime.enter();
        while let Some(notification) = self.stream.next().now_or_never() {
            match notification.expect("the history can be read") {
                Notification::Changed(changed) => check(&mut self.active, &self.views, &changed),
                Notification::Compacted { id, .. } => assert!(self.active.contains_key(&id)),
                Notification::Progress { id: Some(id), .. } => {
                    assert!(self.active.contains_key(&id))
                }
                Notification::Progress { id: None, .. } => {}
            }
        }
    }
}

/// Asserts that the events match the watcher's range and filter, and are newer than earlier ones.
fn check(active: &mut BTreeMap<i64, (Interest, i64)>, views: &Views, changed: &Changed) {
    let (interest, last) = active.get_mut(&changed.id).expect("the watcher is active");
    let before = *last;
    for change in changed.iter() {
        let revision = change.kv.mod_revision;
        assert!(interest.range.contains(&change.kv.key), "{interest:?} {change:?}");
        assert!(revision > before && revision >= *last, "{interest:?} {last} {change:?}");
        match change.kind {
            Kind::Put => assert!(!interest.filter.no_puts),
            Kind::Tombstone => assert!(!interest.filter.no_deletes),
        }
        *last = revision;
        change.previous(&views.mvcc);
    }
}
