//! The pending requests of one connection.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// One in this many polls of a request is timed. Only streams are polled that often.
const SAMPLE_INTERVAL: u8 = 15;
/// A stream whose polls take longer delays the other requests of its connection.
const SLOW_POLL: Duration = Duration::from_micros(100);
/// A slow sample adds this to the score of a stream, and a fast one takes one off.
const SLOW_SCORE: u8 = 4;
/// A stream gets its own task when its score equals this many slow samples. A single sample proves
/// little, since the thread may have been preempted. Other streams stay on the connection's task,
/// so that their responses share a write.
const SLOW_SAMPLES: u8 = 2;
/// How many requests are polled before the connection is polled again.
const MAX_READY: usize = 64;
/// A set with more slots frees them when it is empty.
const MAX_IDLE_SLOTS: usize = 64;

pub(crate) type Request = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Polls those of its futures that were woken, like `FuturesUnordered`. Slots and their wakers are reused,
/// so that a request allocates neither.
pub(crate) struct RequestSet {
    slots: Vec<Slot>,
    free: Vec<usize>,
    ready: Arc<ReadyQueue>,
    /// Swapped with the queue's vector, so that neither is reallocated.
    polling: Vec<usize>,
}

struct Slot {
    request: Option<Request>,
    /// Polls since the last sample.
    polls: u8,
    score: u8,
    waker: Waker,
    slot_waker: Arc<SlotWaker>,
}

/// The slots whose requests were woken.
struct ReadyQueue {
    slots: Mutex<Vec<usize>>,
    /// Wakes the task of the connection.
    task: Waker,
}

/// Wakes the request that is in the slot. A stale waker of an earlier request causes a spurious
/// poll, which is harmless.
struct SlotWaker {
    slot: usize,
    is_queued: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl RequestSet {
    /// An empty set that wakes `task` when a request can be polled.
    pub(crate) fn new(task: Waker) -> RequestSet {
        let ready = Arc::new(ReadyQueue { slots: Mutex::default(), task });
        RequestSet { slots: Vec::new(), free: Vec::new(), ready, polling: Vec::new() }
    }

    /// Polls a new request, and keeps it if it is pending.
    pub(crate) fn insert(&mut self, request: Request) {
        let slot = self.free.pop().unwrap_or_else(|| self.add_slot());
        self.slots[slot].request = Some(request);
        self.slots[slot].polls = 0;
        self.slots[slot].score = 0;
        self.poll(slot);
    }

    /// Polls requests that were woken, and returns how many.
    pub(crate) fn poll_ready(&mut self) -> usize {
        let mut polling = std::mem::take(&mut self.polling);
        std::mem::swap(&mut polling, &mut *self.ready.slots.lock());
        if polling.len() > MAX_READY {
            self.ready.slots.lock().extend(polling.drain(MAX_READY..));
            self.ready.task.wake_by_ref();
        }
        let count = polling.len();
        for slot in polling.drain(..) {
            // The request's slot may have been freed since.
            if let Some(woken) = self.slots.get(slot) {
                woken.slot_waker.is_queued.store(false, Ordering::SeqCst);
                self.poll(slot);
            }
        }
        self.polling = polling;
        if self.free.len() == self.slots.len() && self.free.len() > MAX_IDLE_SLOTS {
            self.slots.clear();
            self.free.clear();
        }
        count
    }

    fn add_slot(&mut self) -> usize {
        let slot = self.slots.len();
        let ready = self.ready.clone();
        let slot_waker = Arc::new(SlotWaker { slot, is_queued: AtomicBool::new(false), ready });
        let waker = Waker::from(slot_waker.clone());
        self.slots.push(Slot { request: None, polls: 0, score: 0, waker, slot_waker });
        slot
    }

    fn poll(&mut self, at: usize) {
        let slot = &mut self.slots[at];
        let Some(request) = &mut slot.request else { return };
        if slot.score < SLOW_SAMPLES * SLOW_SCORE {
            slot.polls = (slot.polls + 1) % SAMPLE_INTERVAL;
            let sample = (slot.polls == 0).then(Instant::now);
            let cx = &mut Context::from_waker(&slot.waker);
            // A panic ends this request alone, as it would on a task of its own.
            let polled = catch_unwind(AssertUnwindSafe(|| request.as_mut().poll(cx)));
            if let Ok(Poll::Pending) = polled {
                if let Some(start) = sample {
                    let is_slow = start.elapsed() > SLOW_POLL;
                    slot.score = if is_slow {
                        slot.score + SLOW_SCORE
                    } else {
                        slot.score.saturating_sub(1)
                    };
                }
                return;
            }
            slot.request = None;
        } else {
            slot.request.take().map(tokio::spawn);
        }
        self.free.push(at);
    }
}

impl Wake for SlotWaker {
    fn wake(self: Arc<SlotWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<SlotWaker>) {
        if !self.is_queued.swap(true, Ordering::SeqCst) {
            self.ready.slots.lock().push(self.slot);
            self.ready.task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::AtomicUsize;

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Wakeups>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn empty_set() -> (RequestSet, Arc<Wakeups>) {
        let wakeups = Arc::new(Wakeups::default());
        (RequestSet::new(Waker::from(wakeups.clone())), wakeups)
    }

    /// Requests that each wait for a message, with their senders and a count of finished requests.
    fn waiting(count: usize) -> (Vec<oneshot::Sender<()>>, Vec<Request>, Arc<AtomicUsize>) {
        let finished = Arc::new(AtomicUsize::new(0));
        let (senders, requests) = (0..count)
            .map(|_| {
                let (sender, receiver) = oneshot::channel();
                let finished = finished.clone();
                let request: Request = Box::pin(async move {
                    receiver.await.expect("sent");
                    finished.fetch_add(1, Ordering::SeqCst);
                });
                (sender, request)
            })
            .unzip();
        (senders, requests, finished)
    }

    #[test]
    fn a_woken_request_is_polled_and_frees_its_slot() {
        let (mut set, wakeups) = empty_set();
        for _ in 0..3 {
            let (senders, requests, finished) = waiting(2);
            requests.into_iter().for_each(|request| set.insert(request));
            set.poll_ready();
            assert_eq!(finished.load(Ordering::SeqCst), 0);
            let before = wakeups.0.load(Ordering::SeqCst);
            senders.into_iter().for_each(|sender| sender.send(()).expect("it waits"));
            assert_eq!(wakeups.0.load(Ordering::SeqCst), before + 2);
            set.poll_ready();
            assert_eq!(finished.load(Ordering::SeqCst), 2);
            assert_eq!((set.slots.len(), set.free.len()), (2, 2));
        }
    }

    #[test]
    fn many_ready_requests_are_polled_in_batches_and_their_slots_are_freed() {
        let (mut set, wakeups) = empty_set();
        let (senders, requests, finished) = waiting(2 * MAX_READY + 1);
        requests.into_iter().for_each(|request| set.insert(request));
        senders.into_iter().for_each(|sender| sender.send(()).expect("it waits"));
        for done in [MAX_READY, 2 * MAX_READY, 2 * MAX_READY + 1] {
            assert!(wakeups.0.swap(0, Ordering::SeqCst) > 0, "there is more");
            set.poll_ready();
            assert_eq!(finished.load(Ordering::SeqCst), done);
        }
        assert_eq!(wakeups.0.load(Ordering::SeqCst), 0);
        assert!(set.slots.is_empty());
    }

    #[tokio::test]
    async fn a_stream_with_slow_polls_gets_a_task_of_its_own() {
        let (mut set, _) = empty_set();
        let (end, ended) = oneshot::channel();
        let (mut end, mut polls) = (Some(end), 0);
        set.insert(Box::pin(poll_fn(move |cx| {
            polls += 1;
            std::thread::sleep(SLOW_POLL * 2);
            if polls == 2 * SAMPLE_INTERVAL * SLOW_SAMPLES {
                end.take().map(|end| end.send(()));
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })));
        for _ in 0..=SAMPLE_INTERVAL * SLOW_SAMPLES {
            set.poll_ready();
        }
        assert_eq!(set.free.len(), 1, "it has left the set");
        ended.await.expect("the task finishes it");
    }

    #[test]
    fn a_panic_ends_one_request() {
        let (mut set, _) = empty_set();
        let (senders, requests, finished) = waiting(1);
        requests.into_iter().for_each(|request| set.insert(request));
        set.insert(Box::pin(async { panic!("this is expected") }));
        senders.into_iter().for_each(|sender| sender.send(()).expect("it waits"));
        set.poll_ready();
        assert_eq!(finished.load(Ordering::SeqCst), 1);
    }
}
