//! One call of Watch for all synced watches that a caller has at a member. Each watch has a seat in it.
//!
//! Invariant: every watcher of the call starts at the member's current revision. So no history holds the call's progress
//! back, and a progress notification is true for a watcher even if it was requested before that was created.

use std::collections::{HashMap, HashSet, VecDeque};
use std::convert::Infallible;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use etcd_grpc::proxy::CHECK_WATCH_ID;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    MemberListRequest, ResponseHeader, WatchCancelRequest, WatchCreateRequest, WatchResponse,
};
use etcd_transport::SharedConnection;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream, PollNext};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::codec::encode;
use crate::grpc::methods;
use crate::grpc::shared_map::{Shared, SharedMap};
use crate::grpc::upstream::connector::DIAL_TIMEOUT;
use crate::grpc::upstream::{Upstream, ended_early, is_unavailable};
use crate::grpc::watch::encoded_events::revision;
use crate::grpc::watch::event_log::Phase;
use crate::grpc::watch::member_call::{
    MemberCall, NO_WATCHER, PROGRESS_INTERVAL, PROGRESS_REQUEST, RETRY_INTERVAL,
};
use crate::grpc::watch::read_barrier::ReadBarrier;

/// How long a linearizable read waits for a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
/// How many requests for watchers wait to be sent. Further ones wait with their watches.
const QUEUED_REQUESTS: usize = 64;
/// How many of its watches may read history at the same time, each in a call of its own.
const MAX_CATCHING_UP: usize = 512;
/// Every member accepts a message of this length.
const ACCEPTED_BYTES: usize = 512 << 10;

/// Takes a response for a watch, and must not wait. A phase ends the seat.
pub(crate) type Sink = Box<dyn Fn(WatchResponse) -> Option<Phase> + Send>;
/// Why a seat has ended: the phase from its sink, or the failure of the call.
pub(crate) type End = oneshot::Receiver<Result<Phase, Status>>;

/// A caller, and the address of a connection.
type Key = (Caller, usize);

/// The calls of all callers.
pub(crate) struct SharedCalls {
    upstream: Arc<Upstream>,
    calls: SharedMap<Key, Running>,
}

/// Keeps a call open.
#[derive(Clone)]
pub(crate) struct CallHandle(Arc<Shared<Key, Running>>);

/// A call and its task, which ends with the last handle.
struct Running {
    call: Arc<SharedCall>,
    upstream: Arc<Upstream>,
    caller: Caller,
    connection: Arc<SharedConnection>,
    barrier: ReadBarrier,
    _task: AbortOnDropHandle<()>,
}

struct SharedCall {
    /// Lock order: this, then an event log.
    state: Mutex<State>,
    requests: mpsc::Sender<RequestUnion>,
    /// It has at most one request for each watcher that the member has.
    cancels: mpsc::UnboundedSender<RequestUnion>,
    progress_wanted: Notify,
    catching_up: Arc<Semaphore>,
}

#[derive(Default)]
struct State {
    /// Those who wait for a watcher, in the order of their requests.
    creating: VecDeque<oneshot::Sender<Result<Watcher, Status>>>,
    /// How many requests for a watcher the member has answered.
    answered: u64,
    seats: HashMap<i64, SeatState>,
    /// The seats that wait for the progress that was requested, and those that need another request.
    asked: HashSet<i64>,
    asking: HashSet<i64>,
    /// The newest progress, and how many came. Only seats that ask or end get it, so that idle ones cost nothing.
    progress: (ResponseHeader, u64),
    failure: Option<Status>,
    /// Whether the member has stopped answering requests for watchers. New watches then get another call.
    is_stalled: bool,
}

struct SeatState {
    /// `None` while its watch reads history elsewhere. Its responses are dropped then.
    sink: Option<(Sink, oneshot::Sender<Result<Phase, Status>>)>,
    /// The seat has all events after this revision still to come.
    missed: i64,
    /// The count of the last progress that it got, or that is older than its watcher.
    progress_seen: u64,
}

/// A watcher at the member. Dropping it cancels that.
struct Watcher {
    call: Arc<SharedCall>,
    created: WatchResponse,
}

/// The place of one watch in a call.
pub(crate) struct Seat {
    watcher: Watcher,
    _call: CallHandle,
}

impl SharedCalls {
    pub(crate) fn new(upstream: Arc<Upstream>) -> SharedCalls {
        SharedCalls { upstream, calls: SharedMap::new() }
    }

    /// The call in which a caller asks a member for the watcher `create`.
    pub(crate) fn get(
        &self,
        caller: &Caller,
        connection: &Arc<SharedConnection>,
        create: &WatchCreateRequest,
    ) -> CallHandle {
        let key = (caller.clone(), Arc::as_ptr(connection).addr());
        let start = || self.start(caller, connection);
        // A message that is too large ends its call, so one that may be gets a call of its own.
        if create.encoded_len() >= ACCEPTED_BYTES {
            return CallHandle(SharedMap::new().get_or_make(&key, start));
        }
        let running = self.calls.get_or_make(&key, start);
        if running.value.call.state.lock().takes_watchers() {
            return CallHandle(running);
        }
        self.calls.forget(&running);
        CallHandle(self.calls.get_or_make(&key, start))
    }

    fn start(&self, caller: &Caller, connection: &Arc<SharedConnection>) -> Running {
        let (requests, queued) = mpsc::channel(QUEUED_REQUESTS);
        let (cancels, canceled) = mpsc::unbounded_channel();
        let queued = ReceiverStream::new(queued).flat_map(|it| stream::iter(end_check(it)));
        // Cancels go first, since later watchers may need their room.
        let canceled = UnboundedReceiverStream::new(canceled);
        let all = stream::select_with_strategy(canceled, queued, cancels_first);
        let call = Arc::new(SharedCall {
            state: Mutex::default(),
            requests,
            cancels,
            progress_wanted: Notify::new(),
            catching_up: Arc::new(Semaphore::new(MAX_CATCHING_UP)),
        });
        let task = tokio::spawn(call.clone().run(
            self.upstream.clone(),
            caller.clone(),
            connection.clone(),
            all.boxed(),
        ));
        Running {
            call,
            upstream: self.upstream.clone(),
            caller: caller.clone(),
            connection: connection.clone(),
            barrier: ReadBarrier::new(),
            _task: AbortOnDropHandle::new(task),
        }
    }
}

fn cancels_first((): &mut ()) -> PollNext {
    PollNext::Left
}

/// Adds the cancel to the request of a check. So a member that creates that watcher never has two of them.
fn end_check(request: RequestUnion) -> impl Iterator<Item = RequestUnion> {
    let is_check =
        matches!(&request, RequestUnion::CreateRequest(it) if it.watch_id == CHECK_WATCH_ID);
    let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: CHECK_WATCH_ID });
    std::iter::once(request).chain(is_check.then_some(cancel))
}

impl CallHandle {
    pub(crate) fn connection(&self) -> &Arc<SharedConnection> {
        &self.0.value.connection
    }

    /// Waits until the member has applied all writes that were acknowledged before. No rate counts that.
    pub(crate) async fn wait_for_writes(&self) -> Result<(), Status> {
        let Running { upstream, caller, connection, barrier, .. } = &self.0.value;
        let read = async {
            let list = encode(&MemberListRequest { linearizable: true });
            let request = upstream.request(caller, methods::MEMBER_LIST, &list)?;
            match timeout(QUORUM_TIMEOUT, upstream.unary(connection, request)).await {
                Ok(Err(status)) if is_unavailable(&status) => Err(status),
                // A member checks the token after it has caught up.
                Ok(_) => Ok(()),
                Err(_) => Err(etcd_grpc::statuses::timeout()),
            }
        };
        barrier.pass(read).await
    }

    /// The member's response to a request for a watcher, which has its revision and says whether the caller has the
    /// permission. No watcher remains, and no rate counts that.
    pub(crate) async fn check(&self, create: &WatchCreateRequest) -> Result<WatchResponse, Status> {
        let check = WatchCreateRequest {
            key: create.key.clone(),
            range_end: create.range_end.clone(),
            watch_id: CHECK_WATCH_ID,
            filters: vec![FilterType::Noput.into(), FilterType::Nodelete.into()],
            ..WatchCreateRequest::default()
        };
        Ok(self.create(check).await?.created.clone())
    }

    /// Asks the member for a watcher that starts now. The member may have [rejected](Seat::created) it.
    pub(crate) async fn join(&self, create: &WatchCreateRequest) -> Result<Seat, Status> {
        let watcher =
            self.create(WatchCreateRequest { start_revision: 0, ..create.clone() }).await?;
        Ok(Seat { watcher, _call: self.clone() })
    }

    async fn create(&self, create: WatchCreateRequest) -> Result<Watcher, Status> {
        let is_short = create.encoded_len() < ACCEPTED_BYTES;
        let call = &self.0.value.call;
        let created = tokio::select! {
            biased;
            created = call.create(create) => created,
            () = call.stalled() => Err(etcd_grpc::statuses::timeout()),
        };
        created.map_err(|status| match status.code() {
            // The message of another watch was too large.
            Code::ResourceExhausted if is_short => Status::unavailable(status.message()),
            _ => status,
        })
    }

    /// Waits until a watch may open a call for its history.
    pub(crate) async fn turn_to_catch_up(&self) -> OwnedSemaphorePermit {
        let turns = self.0.value.call.catching_up.clone();
        turns.acquire_owned().await.expect("nobody closes the semaphore")
    }

    /// Whether a watch reads history, and so may have two watchers at the member.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.0.value.call.catching_up.available_permits() < MAX_CATCHING_UP
    }
}

impl SharedCall {
    async fn run(
        self: Arc<Self>,
        upstream: Arc<Upstream>,
        caller: Caller,
        connection: Arc<SharedConnection>,
        requests: BoxStream<'static, RequestUnion>,
    ) {
        let Err(status) = match MemberCall::open(&upstream, &connection, &caller, requests).await {
            Ok(responses) => self.serve(responses).await,
            Err(status) => Err(status),
        };
        self.state.lock().fail(&status);
    }

    async fn create(&self, create: WatchCreateRequest) -> Result<Watcher, Status> {
        let (reply, watcher) = oneshot::channel();
        let place = self.requests.reserve().await;
        {
            let mut state = self.state.lock();
            state.failure.clone().map_or(Ok(()), Err)?;
            state.creating.push_back(reply);
            // Without a place the call is ending, and its status follows.
            place.into_iter().for_each(|it| it.send(RequestUnion::CreateRequest(create.clone())));
        }
        watcher.await.map_err(|_| ended_early())?
    }

    /// Completes once the member has answered no request for a watcher for a while. A deadline for each request would
    /// expire in a long queue, and its repetition would make the queue longer.
    async fn stalled(&self) {
        let (answered, mut before) = (|| Some(self.state.lock().answered), None);
        while std::mem::replace(&mut before, answered()) != before {
            sleep(DIAL_TIMEOUT).await;
        }
        self.state.lock().is_stalled = true;
    }

    /// Passes the responses to the seats, until the call fails.
    async fn serve(self: &Arc<Self>, mut responses: MemberCall) -> Result<Infallible, Status> {
        let mut timer = std::pin::pin!(sleep_until(Instant::now() + PROGRESS_INTERVAL));
        loop {
            let must_ask = tokio::select! {
                response = responses.next() => {
                    let response = response?;
                    if response.created || response.watch_id != NO_WATCHER {
                        self.receive(response);
                        continue;
                    }
                    timer.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
                    self.state.lock().receive_progress(response.header.unwrap_or_default())
                }
                () = self.progress_wanted.notified() => self.state.lock().asked.is_empty(),
                () = &mut timer => true,
            };
            if must_ask {
                let State { asked, asking, .. } = &mut *self.state.lock();
                asked.extend(asking.drain());
                // A member ignores the request while a watcher lags, so the timer repeats it.
                let _ = self.requests.try_send(PROGRESS_REQUEST);
                timer.as_mut().reset(Instant::now() + RETRY_INTERVAL);
            }
        }
    }

    fn receive(self: &Arc<Self>, response: WatchResponse) {
        let mut state = self.state.lock();
        if !response.created {
            return state.deliver(response);
        }
        if is_seated(&response) {
            let missed = response.header.unwrap_or_default().revision;
            let seat = SeatState { sink: None, missed, progress_seen: state.progress.1 };
            state.seats.insert(response.watch_id, seat);
        }
        state.answered += 1;
        let reply = state.creating.pop_front();
        drop(state);
        let watcher = Watcher { call: self.clone(), created: response };
        // If nobody waits any more, the watcher is dropped.
        reply.map(|reply| reply.send(Ok(watcher)));
    }
}

/// Whether the response to a request for a watcher leaves one at the member.
fn is_seated(created: &WatchResponse) -> bool {
    !created.canceled && created.watch_id != CHECK_WATCH_ID
}

impl State {
    fn takes_watchers(&self) -> bool {
        self.failure.is_none() && !self.is_stalled
    }

    fn deliver(&mut self, response: WatchResponse) {
        let id = response.watch_id;
        if response.canceled {
            self.share_progress(id);
        }
        let Some(seat) = self.seats.get_mut(&id) else { return };
        match &seat.sink {
            None if response.canceled => _ = self.seats.remove(&id),
            None => seat.missed = response.events.iter().map(revision).fold(seat.missed, i64::max),
            Some((sink, _)) => {
                if let Some(phase) = sink(response) {
                    self.end(id, Ok(phase));
                }
            }
        }
    }

    /// Returns whether seats need another request.
    fn receive_progress(&mut self, header: ResponseHeader) -> bool {
        self.progress = (header, self.progress.1 + 1);
        take(&mut self.asked).into_iter().for_each(|id| self.share_progress(id));
        !self.asking.is_empty()
    }

    /// Gives a seat the newest progress, unless it has had that.
    fn share_progress(&mut self, id: i64) {
        let (header, count) = self.progress;
        if let Some(SeatState { sink: Some((sink, _)), progress_seen, .. }) =
            self.seats.get_mut(&id)
            && std::mem::replace(progress_seen, count) != count
        {
            sink(WatchResponse {
                header: Some(header),
                watch_id: NO_WATCHER,
                ..Default::default()
            });
        }
    }

    fn end(&mut self, id: i64, end: Result<Phase, Status>) {
        if let Some((_, ended)) = self.seats.remove(&id).and_then(|seat| seat.sink) {
            // The watch may have left.
            let _ = ended.send(end);
        }
    }

    fn fail(&mut self, status: &Status) {
        self.failure = Some(status.clone());
        for id in Vec::from_iter(self.seats.keys().copied()) {
            self.share_progress(id);
            self.end(id, Err(status.clone()));
        }
        self.creating.drain(..).for_each(|reply| drop(reply.send(Err(status.clone()))));
    }
}

impl Seat {
    /// The member's response to the request for the watcher.
    pub(crate) fn created(&self) -> &WatchResponse {
        &self.watcher.created
    }

    /// Passes all further responses to a sink, if they have every event that the watch needs. `next` gets the first
    /// revision whose events the seat is sure to have, and returns the first that is needed.
    /// Fails if the seat has ended.
    pub(crate) fn attach(
        &self,
        next: impl FnOnce(i64) -> i64,
        sink: impl FnOnce() -> Sink,
    ) -> Result<Option<End>, Status> {
        let mut state = self.watcher.call.state.lock();
        let seat = state.seats.get_mut(&self.created().watch_id).ok_or_else(ended_early)?;
        Ok((seat.missed < next(seat.missed + 1)).then(|| {
            let (ended, end) = oneshot::channel();
            seat.sink = Some((sink(), ended));
            end
        }))
    }

    /// Makes the sink get the response to a new progress request.
    pub(crate) fn ask_progress(&self) {
        self.watcher.call.state.lock().asking.insert(self.created().watch_id);
        self.watcher.call.progress_wanted.notify_one();
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let watch_id = self.created.watch_id;
        if is_seated(&self.created) {
            let mut state = self.call.state.lock();
            state.seats.remove(&watch_id);
            state.asked.remove(&watch_id);
            state.asking.remove(&watch_id);
            // The call may have ended.
            let _ = self
                .call
                .cancels
                .send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
        }
    }
}
