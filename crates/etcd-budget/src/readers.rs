//! Shares the processors between long reads.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_util::task::AbortOnDropHandle;

use crate::client::{Client, Tenant};
use crate::read_queue::{ReadQueue, Ticket};

/// Lets as many reads run as there are processors, in the order of a [`ReadQueue`]. A thread
/// takes the next read itself, since a switch of threads is costly for a small page.
#[derive(Debug)]
pub(crate) struct Readers {
    count: usize,
    queue: Arc<Mutex<Queue>>,
    /// The large reads of each tenant that run, or wait in `queue`.
    large: Mutex<HashMap<Tenant, Weak<Semaphore>>>,
}

type Read = Box<dyn FnOnce() + Send>;

/// The reads that wait for a thread. Each has a waiting caller, which bounds their number.
#[derive(Default)]
struct Queue {
    reads: ReadQueue<Read>,
    /// Invariant: not zero while a read waits.
    threads: usize,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} reads for {} threads", self.reads.len(), self.threads)
    }
}

/// Removes a read from the queue when its caller goes, which frees its memory at once.
struct Queued<'q>(&'q Mutex<Queue>, Ticket);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let read = self.0.lock().reads.cancel(self.1);
        // Its memory is released without the lock.
        drop(read);
    }
}

/// A thread that the queue counts. `None` once it has ended.
struct ReaderThread(Option<Arc<Mutex<Queue>>>);

impl ReaderThread {
    /// The next read; `None` ends the thread.
    fn next(&mut self) -> Option<Read> {
        let mut queue = self.0.as_ref()?.lock();
        let read = queue.reads.pop();
        if read.is_none() {
            queue.threads -= 1;
            drop(queue);
            self.0 = None;
        }
        read
    }

    fn run(mut self) {
        while let Some(read) = self.next() {
            // The panic is logged, and the caller gets `None`.
            let _ = catch_unwind(AssertUnwindSafe(read));
        }
    }
}

/// A runtime that shuts down drops a thread without running it. That fails the waiting reads.
impl Drop for ReaderThread {
    fn drop(&mut self) {
        while self.next().is_some() {}
    }
}

impl Default for Readers {
    fn default() -> Readers {
        Readers::new(std::thread::available_parallelism().map_or(1, usize::from).max(2))
    }
}

impl Readers {
    fn new(count: usize) -> Readers {
        Readers { count, queue: Arc::default(), large: Mutex::default() }
    }

    /// Runs a read on a blocking thread, unless it is cancelled before its turn. Returns `None` if it
    /// panics, or the runtime shuts down. `unread` is that of [`ReadQueue::push`].
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        unread: Option<usize>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        // The caller may have gone by the time of the result.
        let _queued = self.push(Box::new(move || drop(sender.send(read()))), unread);
        result.await.ok()
    }

    /// Like [`Readers::run`], after the tenant's earlier large reads.
    pub(crate) async fn run_large<T: Send + 'static>(
        self: &Arc<Self>,
        client: &Client,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (readers, client) = (self.clone(), client.clone());
        // A caller whose client has stalled is not polled, and would keep the permit that it is given.
        let task = tokio::spawn(async move {
            let permit = readers.admit_large(&client).await;
            let admitted = move || {
                let _permit = permit;
                read()
            };
            readers.run(None, admitted).await
        });
        AbortOnDropHandle::new(task).await.ok()?
    }

    /// Whether a read waits for a thread.
    pub(crate) fn has_waiting_reads(&self) -> bool {
        self.queue.lock().reads.len() > 0
    }

    fn push(&self, read: Read, unread: Option<usize>) -> Queued<'_> {
        let mut queue = self.queue.lock();
        let ticket = queue.reads.push(read, unread);
        if queue.threads < self.count {
            queue.threads += 1;
            drop(queue);
            let thread = ReaderThread(Some(self.queue.clone()));
            tokio::task::spawn_blocking(move || thread.run());
        }
        Queued(&self.queue, ticket)
    }

    /// Waits until a large read may join the common queue. Each tenant has only a few large reads
    /// there at a time, so a flood of them hardly delays other reads.
    async fn admit_large(&self, client: &Client) -> OwnedSemaphorePermit {
        self.semaphore(client.tenant()).acquire_owned().await.expect("it is never closed")
    }

    fn semaphore(&self, tenant: Tenant) -> Arc<Semaphore> {
        let mut large = self.large.lock();
        large.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            large.retain(|_, semaphore| semaphore.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(self.count));
            large.insert(tenant, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::mpsc;
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;

    fn is_pending(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    fn client(user: &str) -> Client {
        Client { address: None, user: user.into() }
    }

    #[tokio::test]
    async fn reads_run_in_their_order_unless_they_are_cancelled() {
        let (readers, done) = (Readers::new(1), Arc::new(Mutex::new(Vec::new())));
        let (release, released) = mpsc::channel::<()>();
        let mut first = pin!(readers.run(None, move || released.recv()));
        assert!(is_pending(first.as_mut()));
        let mut waiting = Vec::from_iter((0..4).map(|number| {
            let done = done.clone();
            Box::pin(readers.run(None, move || done.lock().push(number)))
        }));
        assert!(waiting.iter_mut().all(|read| is_pending(read.as_mut())));
        assert_eq!(readers.queue.lock().threads, 1);
        drop(waiting.remove(1));
        assert_eq!(Arc::strong_count(&done), 4, "the cancelled read keeps its memory");
        drop(release);
        waiting.pop().expect("the last one").await;
        assert_eq!(*done.lock(), [0, 2, 3]);
    }

    #[tokio::test]
    async fn a_panic_fails_only_its_read() {
        let readers = Readers::new(1);
        let reads =
            tokio::join!(readers.run(None, || panic!("on purpose")), readers.run(None, || 7));
        assert_eq!(reads, (None::<()>, Some(7)));
    }

    #[test]
    fn a_read_fails_once_the_runtime_has_shut_down() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let (handle, readers) = (runtime.handle().clone(), Readers::new(1));
        drop(runtime);
        assert_eq!(handle.block_on(readers.run(None, || ())), None);
        assert_eq!(readers.queue.lock().threads, 0);
    }

    #[tokio::test]
    async fn a_caller_that_is_not_polled_does_not_hold_up_large_reads() {
        let (readers, user) = (Arc::new(Readers::new(1)), client("user"));
        let running = readers.admit_large(&user).await;
        let mut stalled = pin!(readers.run_large(&user, || ()));
        assert!(is_pending(stalled.as_mut()));
        drop(running);
        let next = tokio::time::timeout(Duration::from_secs(120), readers.run_large(&user, || 7));
        assert_eq!(next.await, Ok(Some(7)));
    }

    #[tokio::test]
    async fn a_tenant_has_one_round_of_large_reads_in_the_queue() {
        let (readers, flood) = (Readers::new(2), client("flood"));
        let admitted = (readers.admit_large(&flood).await, readers.admit_large(&flood).await);
        assert!(is_pending(pin!(readers.admit_large(&flood))));
        assert!(!is_pending(pin!(readers.admit_large(&client("other")))));
        drop(admitted);
        drop(readers.admit_large(&client("third")).await);
        assert_eq!(readers.large.lock().len(), 1, "idle tenants are forgotten");
    }
}
