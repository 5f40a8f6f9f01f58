//! Coalesces watchers that want the same events and have the same caller.

use std::sync::{Arc, Weak};
use std::task::Waker;

use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::grpc::watch::event_log::{EventLog, Phase, Start};
use crate::grpc::watch::member_watch::{MemberWatch, Source};
use crate::grpc::watch::shared_call::CallHandle;

/// The watches at members for such watchers. There is more than one only while some watchers read
/// history: those that have caught up move to the oldest watch.
pub(crate) struct WatchGroup {
    pub(crate) source: Arc<Source>,
    /// The oldest first. Lock order: this, then an event log.
    watches: Mutex<Vec<Weak<Running>>>,
}

/// A watch and its task, which ends with the last subscription.
struct Running {
    watch: Arc<MemberWatch>,
    _task: AbortOnDropHandle<()>,
}

/// A reader of a watch's event log.
pub(crate) struct Subscription {
    running: Arc<Running>,
    pub(crate) reader: u64,
    /// The log's count of periodic progress notifications when the reader last looked.
    pub(crate) periodic_notifications: u64,
}

impl WatchGroup {
    pub(crate) fn new(source: Source) -> WatchGroup {
        WatchGroup { source: Arc::new(source), watches: Mutex::default() }
    }

    /// Subscribes to the events from a revision on. It starts a watch if none has them, which tries `first_choice`
    /// before the other members.
    pub(crate) fn subscribe(
        &self,
        start: Start,
        waker: &Waker,
        first_choice: Option<CallHandle>,
    ) -> Subscription {
        let mut watches = self.watches.lock();
        watches.retain(|watch| watch.strong_count() > 0);
        join(watches.iter(), waker, |log| log.admits(start).then_some(start)).unwrap_or_else(|| {
            let watch = Arc::new(MemberWatch::new(self.source.clone(), start));
            let reader = watch.log.lock().add_reader(start, waker.clone());
            let task = AbortOnDropHandle::new(tokio::spawn(watch.clone().run(first_choice)));
            let running = Arc::new(Running { watch, _task: task });
            watches.push(Arc::downgrade(&running));
            Subscription { running, reader, periodic_notifications: 0 }
        })
    }

    /// Subscribes to a synced watch that is older than the current one, if it has the events.
    pub(crate) fn merge(
        &self,
        current: &Subscription,
        start: i64,
        waker: &Waker,
    ) -> Option<Subscription> {
        let start = Start::At(start);
        let watches = self.watches.lock();
        let older =
            watches.iter().take_while(|watch| watch.as_ptr() != Arc::as_ptr(&current.running));
        join(older, waker, |log| (is_synced(log) && log.admits(start)).then_some(start))
    }

    /// Makes a synced watch keep its next events, for a watcher that does not know its start yet.
    pub(crate) fn retain_events(&self) -> Option<Subscription> {
        join(self.watches.lock().iter(), Waker::noop(), |log| {
            is_synced(log).then_some(Start::At(log.next))
        })
    }
}

fn is_synced(log: &EventLog) -> bool {
    matches!(log.phase, Phase::Synced)
}

/// Subscribes to the first watch for which `start` returns a revision.
fn join<'w>(
    watches: impl Iterator<Item = &'w Weak<Running>>,
    waker: &Waker,
    start: impl Fn(&EventLog) -> Option<Start>,
) -> Option<Subscription> {
    watches.filter_map(Weak::upgrade).find_map(|running| {
        let mut log = running.watch.log.lock();
        let start = start(&log)?;
        running.watch.source.metrics.watchers_coalescing.add(i64::from(log.readers() > 0));
        let reader = log.add_reader(start, waker.clone());
        let periodic_notifications = log.periodic_notifications;
        drop(log);
        Some(Subscription { running, reader, periodic_notifications })
    })
}

impl Subscription {
    pub(crate) fn watch(&self) -> &Arc<MemberWatch> {
        &self.running.watch
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut log = self.watch().log.lock();
        log.remove_reader(self.reader);
        self.watch().source.metrics.watchers_coalescing.sub(i64::from(log.readers() > 0));
    }
}
