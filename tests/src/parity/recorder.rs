//! Watches all keys on both servers, to record the event history and to detect when other watchers
//! are synced.

use super::caller::Caller;
use super::difference::{Difference, show};
use super::id_map::IdMap;
use super::side::Side;
use super::watch_compare::Implementation;
use super::watch_pair::Store;
use super::watch_stream::Stream;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::time::Instant;

/// One watcher of all keys on each server.
pub(crate) struct Recorder {
    reference: (Stream, Implementation),
    subject: (Stream, Implementation),
    timeout: Duration,
}

impl Recorder {
    /// Starts both watchers at the revision `next`, as the admin if authentication is enabled.
    ///
    /// # Panics
    ///
    /// When a server does not create the watcher.
    pub(crate) async fn open(
        reference: &mut Side,
        subject: &mut Side,
        next: i64,
        timeout: Duration,
    ) -> Recorder {
        let deadline = Instant::now() + timeout;
        let open = async |side: &mut Side| {
            let token = side.token(Caller::Admin).await;
            let mut stream = watch_all_keys(side, 0, next, token);
            let created = stream.next(deadline).await;
            let is_created = matches!(&created, Some(Ok(response)) if response.created);
            assert!(is_created, "no watcher: {created:?}");
            (stream, side.implementation)
        };
        Recorder { reference: open(reference).await, subject: open(subject).await, timeout }
    }

    /// Compares and records the events up to the newest revision. `id_maps` holds the reference's
    /// map, then the subject's.
    pub(crate) async fn catch_up(
        &mut self,
        store: &mut Store,
        id_maps: [&IdMap; 2],
    ) -> Result<(), Difference> {
        self.catch_up_in(self.timeout, store, id_maps).await
    }

    /// Like [`Recorder::catch_up`], with another timeout.
    pub(crate) async fn catch_up_in(
        &mut self,
        timeout: Duration,
        store: &mut Store,
        id_maps: [&IdMap; 2],
    ) -> Result<(), Difference> {
        while store.events.newest() < store.position.newest {
            let deadline = Instant::now() + timeout;
            let (reference, subject) = tokio::join!(
                next_events(&mut self.reference.0, deadline),
                next_events(&mut self.subject.0, deadline),
            );
            let (mut reference, mut subject) = (reference?, subject?);
            self.reference.1.strip_stray_prev_kv(&mut reference);
            self.subject.1.strip_stray_prev_kv(&mut subject);
            id_maps[0].mask_events(&mut reference.events);
            id_maps[1].mask_events(&mut subject.events);
            let title = "watch: the recorder's events";
            let list = |response: &WatchResponse| show(std::slice::from_ref(response));
            if let Some(difference) = Difference::of(title, &reference, &subject, list) {
                return Err(difference);
            }
            reference.events.iter().for_each(|event| store.events.add(event));
        }
        Ok(())
    }

    /// Waits until all existing watchers are synced on both servers. etcd syncs all unsynced
    /// watchers together: once a new watcher has replayed the newest revision, the others are
    /// synced too, and get each later revision in its own response.
    pub(crate) async fn probe(
        &self,
        reference: &mut Side,
        subject: &mut Side,
        member: usize,
        newest: i64,
    ) -> Result<(), Difference> {
        let deadline = Instant::now() + self.timeout;
        let token = reference.token(Caller::Admin).await;
        let mut reference = watch_all_keys(reference, 0, newest, token);
        let token = subject.token(Caller::Admin).await;
        let mut subject = watch_all_keys(subject, member, newest, token);
        let (reference, subject) = tokio::join!(
            next_events(&mut reference, deadline),
            next_events(&mut subject, deadline)
        );
        reference.and(subject).map(|_| ())
    }
}

fn watch_all_keys(
    side: &Side,
    member: usize,
    start_revision: i64,
    token: Option<String>,
) -> Stream {
    let create = WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision,
        ..WatchCreateRequest::default()
    };
    let stream = Stream::open(side.channel(member), token);
    stream.send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    stream
}

/// The next response with events.
async fn next_events(stream: &mut Stream, deadline: Instant) -> Result<WatchResponse, Difference> {
    let failed = |actual: String| Difference {
        title: "watch: the recorder got no events".to_owned(),
        expected: String::new(),
        actual,
    };
    loop {
        match stream.next(deadline).await {
            None => return Err(failed("nothing\n".to_owned())),
            Some(Err(ended)) => return Err(failed(super::difference::show_error(&ended))),
            Some(Ok(response)) if response.created => {}
            Some(Ok(response)) => return Ok(response),
        }
    }
}
