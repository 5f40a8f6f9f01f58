//! One client's call of Watch. It makes responses only as fast as the client reads them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_grpc::client_library::{
    is_python, resumes_from_created, revision_before_start, status_for_revocation,
};
use etcd_grpc::status_compat::convert_stream_status;
use etcd_grpc::watch_fragments::fragments;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::StreamExt as _;
use futures_util::stream::{self, Fuse, FuturesOrdered};
use http::HeaderMap;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::watch::encoded_events::Response;
use crate::grpc::watch::member_call::{NO_WATCHER, is_over_limit};
use crate::grpc::watch::ready_set::ReadySet;
use crate::grpc::watch::watcher::{Creation, Watcher, Watchers};

/// How long events wait for the members' responses to a progress request.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// Progress requests are ignored for this long after a timeout, so that one silent watch does not
/// hold the events of the others back again and again.
const PROGRESS_BACKOFF: Duration = Duration::from_secs(20);
/// How much larger a fragment may be than a request, as at a member.
const FRAGMENT_OVERHEAD_BYTES: usize = 512 << 10;
/// The task yields after this many requests without a response, which flow control does not interrupt.
const REQUESTS_PER_YIELD: usize = 64;
/// The most watchers of a call that are created at the same time. They share their round trips to the members.
const MAX_CREATING: usize = 256;
/// No further watcher is created beside one whose keys are longer, which bounds the memory of those that wait.
const SHORT_KEY_BYTES: usize = 4 << 10;

/// What the library of a client needs from a call of Watch.
#[derive(Clone, Default)]
pub(crate) struct ClientLibrary {
    /// Ends the call in place of a response that cancels a watcher for its permission.
    revocation: Option<Status>,
    resumes_from_created: bool,
    /// Whether it ignores that a watcher is rejected, and notices only the end of the call.
    ignores_rejection: bool,
}

impl ClientLibrary {
    pub(crate) fn of(request: &HeaderMap) -> ClientLibrary {
        ClientLibrary {
            revocation: status_for_revocation(request),
            resumes_from_created: resumes_from_created(request),
            ignores_rejection: is_python(request),
        }
    }
}

struct WatchCall {
    factory: Arc<Watchers>,
    caller: Caller,
    /// The watchers go on when the client has closed its side.
    requests: Fuse<Messages>,
    /// In the order of their requests, by which clients match the responses. Each is a task, since this call runs
    /// only while its client reads.
    creations: FuturesOrdered<AbortOnDropHandle<Result<Creation, Status>>>,
    /// How many of them there may be. It is one after a rejection, so that a client at its limit keeps no member busy.
    max_creations: usize,
    /// A cancel or a progress request that waits for `creations`.
    waiting: Option<WatchRequest>,
    watchers: BTreeMap<i64, Watcher>,
    /// Watchers that a compaction has ended. As at a member, they count until the client cancels them.
    compacted: BTreeSet<i64>,
    /// The least id that a watcher may get if the client names none.
    next_id: i64,
    ready: Arc<ReadySet>,
    last_served: i64,
    responses: VecDeque<Bytes>,
    /// The header with the highest revision that the client has seen.
    header: ResponseHeader,
    /// The highest revision after which the client would resume one of its watchers.
    resume_revision: i64,
    progress_timed_out: Option<Instant>,
    /// The start revisions of watchers that start in the past, and have had nothing but `created`.
    unserved: BTreeMap<i64, i64>,
    library: ClientLibrary,
    /// Follows `responses`.
    end: Option<Status>,
}

/// The responses to a call.
pub(crate) fn serve(
    factory: Arc<Watchers>,
    caller: Caller,
    library: ClientLibrary,
    requests: Messages,
) -> Messages {
    let call = Box::new(WatchCall {
        factory,
        caller,
        requests: requests.fuse(),
        creations: FuturesOrdered::new(),
        max_creations: MAX_CREATING,
        waiting: None,
        watchers: BTreeMap::new(),
        compacted: BTreeSet::new(),
        next_id: 0,
        ready: Arc::default(),
        last_served: NO_WATCHER,
        responses: VecDeque::new(),
        header: ResponseHeader::default(),
        resume_revision: 0,
        progress_timed_out: None,
        unserved: BTreeMap::new(),
        library,
        end: None,
    });
    stream::try_unfold(call, async |mut call| Ok(Some((call.next().await?, call)))).boxed()
}

impl WatchCall {
    async fn next(&mut self) -> Result<Bytes, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(response);
            }
            if let Some(status) = self.end.take() {
                return Err(status);
            }
            if let Err(status) = self.fill().await {
                self.fail(status);
            }
        }
    }

    /// Handles requests and events until there is a response.
    async fn fill(&mut self) -> Result<(), Status> {
        let mut requests = 0_usize;
        while self.responses.is_empty() {
            if let Some(request) = self.waiting.take_if(|_| self.creations.is_empty()) {
                self.execute(request).await;
                continue;
            }
            let takes_requests =
                self.waiting.is_none() && self.creations.len() < self.max_creations;
            tokio::select! {
                Some(request) = self.requests.next(), if takes_requests => {
                    self.execute(request.and_then(decode).map_err(convert_stream_status)?).await;
                    requests += 1;
                    if requests.is_multiple_of(REQUESTS_PER_YIELD) {
                        tokio::task::yield_now().await;
                    }
                }
                Some(creation) = self.creations.next() => {
                    let creation = creation.map_err(|error| Status::internal(error.to_string()))?;
                    self.finish_creation(creation?)?;
                }
                id = self.ready.take_after(self.last_served) => self.serve_watcher(id)?,
            }
        }
        Ok(())
    }

    /// Ends the call as a member does: a client that would resume after `created` is told where its watcher stands.
    fn fail(&mut self, status: Status) {
        for (watch_id, start) in std::mem::take(&mut self.unserved) {
            let header = Some(ResponseHeader { revision: start - 1, ..self.header });
            self.send(WatchResponse { header, watch_id, ..WatchResponse::default() });
        }
        self.end = Some(status);
    }

    async fn execute(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.begin_creation(request),
            request_union if !self.creations.is_empty() => {
                self.waiting = Some(WatchRequest { request_union });
            }
            Some(RequestUnion::CancelRequest(request)) => {
                let (watch_id, header) = (request.watch_id, Some(self.header));
                if self.watchers.remove(&watch_id).is_some() || self.compacted.remove(&watch_id) {
                    let response = WatchResponse { header, watch_id, ..WatchResponse::default() };
                    self.send(WatchResponse { canceled: true, ..response });
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.report_progress().await,
            // etcd ignores requests of an unknown kind.
            None => {}
        }
    }

    fn begin_creation(&mut self, request: WatchCreateRequest) {
        if request.key.len() + request.range_end.len() > SHORT_KEY_BYTES {
            self.max_creations = 1;
        }
        let creation = self.factory.clone().create(self.caller.clone(), request);
        self.creations.push_back(AbortOnDropHandle::new(tokio::spawn(creation)));
    }

    fn finish_creation(&mut self, Creation { header, watcher }: Creation) -> Result<(), Status> {
        let header = header.unwrap_or(self.header);
        let cancel_reason = match watcher {
            Ok(watcher)
                if watcher.request.watch_id == 0 || !self.is_used(watcher.request.watch_id) =>
            {
                self.max_creations = MAX_CREATING.min(self.max_creations + 1);
                self.add_watcher(watcher, header);
                return Ok(());
            }
            Ok(_) => "mvcc: duplicate watch ID provided on the WatchStream".to_owned(),
            Err(reason) if self.library.ignores_rejection && is_over_limit(&reason) => {
                return Err(Status::unavailable(reason));
            }
            Err(reason) => reason,
        };
        self.max_creations = 1;
        self.send(WatchResponse {
            header: Some(header),
            watch_id: NO_WATCHER,
            created: true,
            canceled: true,
            cancel_reason,
            ..WatchResponse::default()
        });
        Ok(())
    }

    fn add_watcher(&mut self, mut watcher: Watcher, header: ResponseHeader) {
        let mut watch_id = watcher.request.watch_id;
        if watch_id == 0 {
            while self.is_used(self.next_id) {
                self.next_id += 1;
            }
            watch_id = self.next_id;
        }
        self.next_id += i64::from(watch_id == self.next_id);
        let start = watcher.request.start_revision;
        let is_past = (1..=header.revision).contains(&start);
        watcher.start(watch_id, self.ready.waker(watch_id));
        self.watchers.insert(watch_id, watcher);
        self.ready.add(watch_id);
        let revision = match self.library.resumes_from_created {
            true => revision_before_start(start, header.revision),
            false => header.revision,
        };
        let header = Some(ResponseHeader { revision, ..header });
        self.send(WatchResponse { header, watch_id, created: true, ..WatchResponse::default() });
        self.unserved.extend(is_past.then_some((watch_id, start)));
    }

    fn is_used(&self, id: i64) -> bool {
        self.watchers.contains_key(&id) || self.compacted.contains(&id)
    }

    fn serve_watcher(&mut self, id: i64) -> Result<(), Status> {
        self.last_served = id;
        let Some(watcher) = self.watchers.get_mut(&id) else { return Ok(()) };
        if let Some(response) = watcher.next_response()? {
            if response.head.canceled {
                if let (0, Some(status)) =
                    (response.head.compact_revision, &self.library.revocation)
                {
                    let reason = response.head.cancel_reason;
                    return Err(match is_over_limit(&reason) {
                        true => Status::unavailable(reason),
                        false => status.clone(),
                    });
                }
                self.watchers.remove(&id);
                self.compacted.extend((response.head.compact_revision != 0).then_some(id));
            } else {
                self.ready.add(id);
            }
            self.send(response);
        }
        Ok(())
    }

    /// Sends a revision up to which every watcher has all its events, and beyond which none has
    /// any: clients resume after it. As at a member, there is no response while a watcher is behind.
    async fn report_progress(&mut self) {
        let backs_off = self.progress_timed_out.is_some_and(|at| at.elapsed() < PROGRESS_BACKOFF);
        if backs_off || !self.compacted.is_empty() {
            return;
        }
        let (least, deadline) = (self.resume_revision, Instant::now() + PROGRESS_TIMEOUT);
        let asked: Vec<_> = self.watchers.values().map(|watcher| watcher.progress(least)).collect();
        let mut headers = Vec::new();
        for progress in asked {
            let progress = timeout_at(deadline, progress).await;
            self.progress_timed_out = progress.is_err().then_some(deadline);
            let Ok(Some(header)) = progress else { return };
            headers.push(header);
        }
        let Some(header) = headers.into_iter().min_by_key(|header| header.revision) else { return };
        let mut responses = Vec::new();
        if self.watchers.values().all(|watcher| watcher.read_until(header.revision, &mut responses))
        {
            let header = Some(header);
            let progress =
                WatchResponse { header, watch_id: NO_WATCHER, ..WatchResponse::default() };
            responses.push(progress.into());
        }
        responses.into_iter().for_each(|response| self.send(response));
    }

    fn send(&mut self, response: impl Into<Response>) {
        let response = response.into();
        let WatchResponse { watch_id, created, header, .. } = response.head;
        match watch_id {
            NO_WATCHER if !created => self.unserved.clear(),
            id => _ = self.unserved.remove(&id),
        }
        let header = header.unwrap_or_default();
        self.header = std::cmp::max_by_key(self.header, header, |header| header.revision);
        let reached = response.last_revision.unwrap_or(header.revision);
        self.resume_revision = self.resume_revision.max(reached);
        let message = response.encode();
        let max_bytes = self.factory.upstream.max_send_bytes + FRAGMENT_OVERHEAD_BYTES;
        if message.len() >= max_bytes
            && self.watchers.get(&watch_id).is_some_and(|watcher| watcher.request.fragment)
        {
            let whole = decode(message).expect("the proxy has encoded it");
            self.responses.extend(fragments(whole, max_bytes).iter().map(encode));
        } else {
            self.responses.push_back(message);
        }
    }
}
