//! The watchers of one client stream.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use etcd_budget::{Client, Pool};
use etcd_mvcc::KeyRange;
use tokio_util::task::AbortOnDropHandle;

use crate::Error;
use crate::backlog::Backlog;
use crate::changes::Changes;
use crate::hub::Hub;
use crate::notification::{Changed, Notification, Parts};
use crate::progress_push::ProgressPush;
use crate::recent_changes::Tail;
use crate::stream_queue::{Origin, ProgressNotice, Pushed, Queued, StreamQueue};
use crate::watcher::{Interest, Unsynced, Watcher};
use crate::watcher_group::{self, Ready, WatcherGroup};

/// The maximum number of revisions that are read under the hub's lock, for watchers that join the
/// hub in the same step.
const MAX_REVISIONS_UNDER_LOCK: usize = 64;

/// The watchers of one client, and their notifications in one sequence. Dropping it ends the watchers.
///
/// It reads history only while the caller waits for the [next](WatchStream::next) notification.
pub struct WatchStream {
    hub: Hub,
    client: Client,
    queue: Arc<StreamQueue>,
    watchers: BTreeMap<i64, StreamWatcher>,
    /// The lowest id that was never chosen.
    next_id: i64,
    /// How many watchers were created.
    created: u64,
    /// Requested progress notices for the whole stream in `queue`.
    queued_notices: usize,
    /// It may still have canceled watchers, and so may `ready`.
    unsynced: Backlog,
    /// Notifications from history. They come before those in `queue`.
    ready: Ready,
    /// The history read in progress.
    reading: Option<Reading>,
    push: Option<ProgressPush>,
    /// The revision of the last changes from `queue`, or of the last progress for all watchers.
    reported_revision: i64,
}

struct StreamWatcher {
    watcher: Arc<Watcher>,
    /// How many watchers were created before this one.
    number: u64,
    state: WatcherState,
    /// The revision of its last notification from history. It can be newer than a queued progress
    /// notice, because history bypasses the queue and storage may be ahead of the hub.
    history_revision: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WatcherState {
    /// It is in the hub, or the queue knows that it has left.
    Synced,
    /// It reads history.
    Unsynced,
    /// The next revision that it needs is compacted: it gets nothing more.
    Compacted,
}

/// A new watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Created {
    /// The id of the watcher.
    pub id: i64,
    /// The store's revision when it was created.
    pub revision: i64,
}

type Reading = Pin<Box<dyn Future<Output = HistoryRead> + Send>>;

/// A part of the history for a group of watchers.
struct HistoryRead {
    result: Result<(), Error>,
    group: WatcherGroup,
    /// The store's reload count when the read started.
    reloads: u64,
}

impl std::fmt::Debug for WatchStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("WatchStream")
            .field("watchers", &self.watchers.len())
            .finish_non_exhaustive()
    }
}

impl Hub {
    /// Opens a stream without watchers.
    pub fn stream(&self) -> WatchStream {
        self.stream_for(Client::default())
    }

    /// Opens a stream whose history counts against the budget as that of `client`.
    pub fn stream_for(&self, client: Client) -> WatchStream {
        self.shared.streams.fetch_add(1, Ordering::AcqRel);
        WatchStream {
            hub: self.clone(),
            client,
            queue: Arc::default(),
            watchers: BTreeMap::new(),
            next_id: 0,
            created: 0,
            queued_notices: 0,
            unsynced: Backlog::default(),
            ready: Ready::new(),
            reading: None,
            push: None,
            reported_revision: 0,
        }
    }
}

impl WatchStream {
    /// Creates a watcher. For id 0 the stream chooses the lowest id from 0 on that it has not chosen before
    /// and that is not in use.
    ///
    /// # Errors
    /// `EmptyRange`, `DuplicateId`.
    pub fn watch(&mut self, id: i64, interest: Interest) -> Result<Created, Error> {
        if let KeyRange::Span(start, end) = &interest.range
            && start >= end
        {
            return Err(Error::EmptyRange);
        }
        let id = self.choose_id(id)?;
        let watcher = Watcher::new(id, interest);
        let (number, state) = (self.created, WatcherState::Synced);
        self.created += 1;
        self.push = None;
        let entry =
            StreamWatcher { watcher: Arc::clone(&watcher), number, state, history_revision: 0 };
        self.watchers.insert(id, entry);
        self.hub.shared.metrics.watchers.add(1);
        let mut state = self.hub.shared.lock();
        // Readers see a batch shortly before the hub publishes it.
        let revision = state.revision.max(self.hub.shared.mvcc.revision());
        let next = match watcher.start_revision {
            0 => revision + 1,
            start => start,
        };
        if next > state.revision {
            state.insert(watcher, next, &self.queue);
        } else {
            set_state(&mut self.watchers, id, WatcherState::Unsynced);
            self.unsynced.extend([Unsynced { watcher, next }]);
        }
        Ok(Created { id, revision })
    }

    fn choose_id(&mut self, id: i64) -> Result<i64, Error> {
        if id != 0 {
            let is_used = self.watchers.contains_key(&id);
            return if is_used { Err(Error::DuplicateId) } else { Ok(id) };
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    /// Ends a watcher; it gets no more notifications. Returns the store's revision, or `None` if there is no
    /// such watcher.
    pub fn cancel(&mut self, id: i64) -> Option<i64> {
        let StreamWatcher { watcher, .. } = self.watchers.remove(&id)?;
        self.hub.shared.metrics.watchers.sub(1);
        let mut state = self.hub.shared.lock();
        state.remove(&watcher);
        let revision = state.revision.max(self.hub.shared.mvcc.revision());
        drop(state);
        self.queue.forget(id);
        // Half of them are canceled then, so the cancellations share the cost of the search.
        if self.unsynced.len() > 2 * self.watchers.len() {
            self.unsynced.retain(|unsynced| exists(&self.watchers, unsynced));
        }
        Some(revision)
    }

    /// The keys of a watcher, if it exists.
    pub fn range(&self, id: i64) -> Option<&KeyRange> {
        Some(&self.watchers.get(&id)?.watcher.range)
    }

    /// Requests a progress notification for all watchers. As in etcd, there is none if a watcher is
    /// unsynced or starts in the future, if there are no watchers, or if the queue is full.
    pub fn request_progress(&mut self) {
        self.queue_progress(None, Origin::Request);
    }

    /// Like [`WatchStream::request_progress`]. If the hub [allows it](Hub::enable_progress_push), another
    /// notification follows if the revision has risen when `caught_up` completes. If the last call
    /// was within 120 ms, further ones follow as the revision rises, for 0.2 to 5 s. Both end
    /// when a watcher is created or reads history from storage.
    pub fn follow_progress(&mut self, caught_up: impl Future<Output = ()> + Send + 'static) {
        if self.hub.shared.pushes_progress.load(Ordering::Relaxed) {
            self.push.get_or_insert_with(ProgressPush::new).note_request(caught_up);
        }
        self.request_progress();
    }

    /// Whether the queue has room, for instance for the progress of a single watcher.
    pub fn has_room(&self) -> bool {
        self.queue.has_room()
    }

    /// Requests a progress notification for one watcher.
    pub fn request_progress_of(&mut self, id: i64) {
        self.queue_progress(Some(id), Origin::Request);
    }

    fn queue_progress(&mut self, id: Option<i64>, origin: Origin) {
        let (first, last) = id.map_or((i64::MIN, i64::MAX), |id| (id, id));
        let latest_start = self.watchers.range(first..=last).try_fold(None, |latest, (_, it)| {
            (it.state == WatcherState::Synced).then(|| latest.max(Some(it.watcher.start_revision)))
        });
        let Some(Some(latest_start)) = latest_start else { return };
        // The lock is held to the end, as no newer event may be queued before the notice.
        let hub = self.hub.shared.lock();
        if self.reading.is_none() && latest_start <= hub.revision {
            let (revision, created) = (hub.revision, self.created);
            let notice = ProgressNotice { id, revision, created, origin };
            if self.queue.push_progress(notice) == Pushed::Queued {
                self.queued_notices += usize::from(notice.is_awaited());
            }
        }
    }

    /// Whether a requested progress notification for all watchers is still to come. It is dropped when a
    /// watcher is created that starts in the past: wait for the notification before you create one.
    pub fn has_pending_progress(&self) -> bool {
        self.queued_notices > 0
    }

    /// Whether a notice is valid for all current watchers. It is not valid for a watcher that was created after it
    /// and starts in the past, or for one that has got later history: its client would resume too early.
    fn is_valid(&self, ProgressNotice { id, revision, created, .. }: ProgressNotice) -> bool {
        let is_ahead = |watcher: &StreamWatcher| watcher.history_revision > revision;
        let lacks_history = |later: &StreamWatcher| {
            later.number >= created && (1..=revision).contains(&later.watcher.start_revision)
        };
        match id {
            Some(id) => {
                self.watchers.get(&id).is_some_and(|it| it.number < created && !is_ahead(it))
            }
            None => !self.watchers.values().any(|it| lacks_history(it) || is_ahead(it)),
        }
    }

    /// Waits for the next notification. Cancel safe.
    ///
    /// # Errors
    /// `Mvcc` when history cannot be read. Notifications of other watchers may be lost then.
    pub async fn next(&mut self) -> Result<Notification, Error> {
        loop {
            self.finish_ready_read().await?;
            if let Some(notification) = self.next_ready() {
                return Ok(notification);
            }
            match (&mut self.reading, &mut self.push) {
                (None, None) => self.queue.wait().await,
                (None, Some(push)) => tokio::select! {
                    () = self.queue.wait() => {}
                    () = push.due(&self.hub, self.watchers.len()) => self.queue_progress(None, Origin::Push),
                },
                (Some(reading), _) => tokio::select! {
                    () = self.queue.wait() => {}
                    read = reading => self.finish_read(read)?,
                },
            }
        }
    }

    /// Waits for the next notification from the history of a watcher that `is_wanted`. Returns `None` once all of
    /// those have caught up. It is for the end of a stream: the other watchers lose their history.
    ///
    /// # Errors
    /// As [`WatchStream::next`].
    pub async fn next_history(
        &mut self,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<Notification>, Error> {
        loop {
            while let Some((watcher, _)) = self.ready.front() {
                if is_wanted(watcher.id) && is_current(&self.watchers, watcher) {
                    return Ok(self.next_ready());
                }
                self.ready.pop_front();
            }
            self.unsynced.retain(|unsynced| is_wanted(unsynced.watcher.id));
            self.catch_up();
            if !self.ready.is_empty() {
                continue;
            }
            let Some(reading) = &mut self.reading else { return Ok(None) };
            let read = reading.await;
            self.finish_read(read)?;
        }
    }

    /// Finishes the read of history if it is ready.
    async fn finish_ready_read(&mut self) -> Result<(), Error> {
        let Some(reading) = &mut self.reading else { return Ok(()) };
        let read = std::future::poll_fn(|context| {
            Poll::Ready(match reading.as_mut().poll(context) {
                Poll::Ready(read) => Some(read),
                Poll::Pending => None,
            })
        });
        match read.await {
            Some(read) => self.finish_read(read),
            None => Ok(()),
        }
    }

    /// The next notification, if it is there already.
    pub fn next_ready(&mut self) -> Option<Notification> {
        loop {
            if let Some((watcher, notification)) = self.ready.pop_front() {
                if !is_current(&self.watchers, &watcher) {
                    continue;
                }
                if let Notification::Changed(changed) = &notification {
                    self.hub.shared.metrics.events.add(changed.count() as u64);
                    if let Some(watcher) = self.watchers.get_mut(&changed.id) {
                        watcher.history_revision = changed.revision;
                    }
                }
                return Some(notification);
            }
            self.catch_up();
            if !self.ready.is_empty() {
                continue;
            }
            let popped = self.queue.pop();
            let has_unsynced = !popped.unsynced.is_empty();
            for unsynced in &popped.unsynced {
                set_state(&mut self.watchers, unsynced.watcher.id, WatcherState::Unsynced);
            }
            self.unsynced.extend(popped.unsynced);
            match popped.item {
                Some(Queued::Progress(notice)) => {
                    self.queued_notices -= usize::from(notice.is_awaited());
                    if self.is_valid(notice) {
                        let ProgressNotice { id, revision, .. } = notice;
                        if let (None, Some(push)) = (id, &mut self.push) {
                            push.schedule(&self.hub, revision);
                        }
                        // Some clients resume at the revision of a notification, and would get its events twice.
                        if notice.origin == Origin::Request || revision > self.reported_revision {
                            if id.is_none() {
                                self.reported_revision = revision;
                            }
                            return Some(Notification::Progress { id, revision });
                        }
                    }
                }
                Some(Queued::Changed(watcher, part)) => {
                    let (metrics, count) = (&self.hub.shared.metrics, part.count() as u64);
                    metrics.pending.sub(count);
                    if is_current(&self.watchers, &watcher) {
                        metrics.events.add(count);
                        let (id, revision) = (watcher.id, part.changes.revision);
                        self.reported_revision = revision;
                        let parts = Parts::One(part);
                        return Some(Notification::Changed(Changed { id, revision, parts }));
                    }
                }
                None if has_unsynced => {}
                None => return None,
            }
        }
    }

    /// Gives unsynced watchers history, from the hub if it has it, else from storage.
    fn catch_up(&mut self) {
        while self.ready.is_empty() && self.unsynced.len() > 0 {
            let compact_revision = self.hub.shared.mvcc.compact_revision();
            let mut unexamined = self.unsynced.take_unexamined(compact_revision);
            if unexamined.is_empty() {
                if self.reading.is_none() {
                    self.reading = self.start_reading();
                }
                return;
            }
            self.hub.shared.metrics.visited.add(unexamined.len() as u64);
            unexamined.retain(|unsynced| exists(&self.watchers, unsynced));
            for Unsynced { watcher, .. } in
                unexamined.extract_if(.., |it| it.next < compact_revision)
            {
                let id = watcher.id;
                set_state(&mut self.watchers, id, WatcherState::Compacted);
                self.ready.push_back((watcher, Notification::Compacted { id, compact_revision }));
            }
            self.catch_up_from_hub(unexamined);
        }
    }

    /// Gives watchers the next changes that the hub keeps. Those that have all of them join the hub under the
    /// same lock, so that they miss no revision and get none twice.
    fn catch_up_from_hub(&mut self, watchers: Vec<Unsynced>) {
        let mut state = self.hub.shared.lock();
        let newest = state.revision;
        // Storage has only a part of the compact revision's changes. etcd delivers the same part.
        let compacted = self.hub.shared.mvcc.compact_revision();
        let first_cached = state.recent.first().unwrap_or(newest + 1).max(compacted + 1);
        let (cached, uncached): (Vec<_>, Vec<_>) =
            watchers.into_iter().partition(|unsynced| unsynced.next >= first_cached);
        self.unsynced.wait(uncached);
        if cached.is_empty() {
            return;
        }
        let mut group = WatcherGroup::new(cached);
        let tail = state.recent.tail(group.first(), newest);
        let is_short = tail.revisions <= MAX_REVISIONS_UNDER_LOCK
            && tail.bytes <= watcher_group::RESPONSE_BYTES;
        if is_short || tail.revisions <= 1 {
            revisions(&tail).for_each(|changes| group.add(changes));
            group.advance_to(newest + 1);
            for Unsynced { watcher, next } in group.finish(&mut self.ready, |_| true) {
                set_state(&mut self.watchers, watcher.id, WatcherState::Synced);
                state.insert(watcher, next, &self.queue);
            }
            return;
        }
        state.recent.keep_from(group.first());
        drop(state);
        group.fill(revisions(&tail), tail.end);
        self.unsynced.extend(group.finish(&mut self.ready, |_| true));
    }

    /// Starts a read of history, if a watcher waits for one.
    fn start_reading(&mut self) -> Option<Reading> {
        let grouped = self.unsynced.take_group()?;
        self.hub.shared.metrics.visited.add(grouped.len() as u64);
        let (mut group, client) = (WatcherGroup::new(grouped), self.client.clone());
        let shared = Arc::clone(&self.hub.shared);
        // The read runs on its own task, so that releasing the permit does not depend on the
        // client. Otherwise streams that are not polled would hold all permits.
        let read = AbortOnDropHandle::new(tokio::spawn(async move {
            let reloads = shared.reloads.load(Ordering::Acquire);
            let mut needed = 4 * watcher_group::TIGHT_BYTES;
            loop {
                let memory =
                    shared.budget.reservation(Pool::History, client.clone()).wait_for(needed).await;
                let permit = Arc::clone(&shared.readers).acquire_owned().await;
                let mvcc = shared.mvcc.clone();
                let read = tokio::task::spawn_blocking(move || {
                    let _permit = permit.expect("nobody closes the semaphore");
                    (group.read(&mvcc, memory), group)
                });
                match read.await? {
                    (Ok(Some(bytes)), unread) => (needed, group) = (bytes, unread),
                    (result, group) => {
                        return Ok(HistoryRead { result: result.map(drop), group, reloads });
                    }
                }
            }
        }));
        Some(Box::pin(async move {
            match read.await.flatten() {
                Ok(read) => read,
                Err(error) => match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    // The runtime is shutting down.
                    Err(_) => std::future::pending().await,
                },
            }
        }))
    }

    fn finish_read(&mut self, read: HistoryRead) -> Result<(), Error> {
        self.reading = None;
        // Stop pushing progress. Storage may be ahead of the hub, so a push could report an older
        // revision than the client has seen.
        self.push = None;
        let HistoryRead { result, group, reloads } = read;
        let shared = &self.hub.shared;
        match result {
            // The next round ends the compacted watchers.
            Ok(()) | Err(Error::Mvcc(etcd_mvcc::Error::Compacted)) => {}
            // The store was reloaded meanwhile: the next round reads again.
            Err(_) if shared.reloads.load(Ordering::Acquire) != reloads => {}
            Err(error) => return Err(error),
        }
        let grouped = group.finish(&mut self.ready, |unsynced| exists(&self.watchers, unsynced));
        self.unsynced.extend(grouped);
        Ok(())
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut state = self.hub.shared.lock();
        for StreamWatcher { watcher, .. } in self.watchers.values() {
            state.remove(watcher);
        }
        let metrics = &self.hub.shared.metrics;
        metrics.watchers.sub(self.watchers.len() as u64);
        metrics.pending.sub(self.queue.clear() as u64);
        self.hub.shared.streams.fetch_sub(1, Ordering::AcqRel);
    }
}

fn revisions(tail: &Tail) -> impl Iterator<Item = &Arc<Changes>> {
    tail.batches.iter().flat_map(|batch| batch.iter())
}

/// Whether a watcher was not cancelled. Another one may have its id by now.
fn is_current(watchers: &BTreeMap<i64, StreamWatcher>, watcher: &Arc<Watcher>) -> bool {
    watchers.get(&watcher.id).is_some_and(|current| Arc::ptr_eq(&current.watcher, watcher))
}

fn set_state(watchers: &mut BTreeMap<i64, StreamWatcher>, id: i64, state: WatcherState) {
    watchers.entry(id).and_modify(|watcher| watcher.state = state);
}

fn exists(watchers: &BTreeMap<i64, StreamWatcher>, unsynced: &Unsynced) -> bool {
    is_current(watchers, &unsynced.watcher)
}

#[cfg(test)]
#[path = "watch_stream_tests.rs"]
mod tests;
