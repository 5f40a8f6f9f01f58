//! Checks the rights of a caller, and reads the store or the archive.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_apply::{Reply, Views};
use etcd_auth::Identity;
use etcd_proto::historypb::{
    ArchivedRangeRequest, ArchivedRangeResponse, ChangesRequest, ChangesResponse, Gap,
    RevisionAtRequest, RevisionAtResponse,
};
use etcd_raft::Raft;
use prost::Message;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::admission::accounting::{Admission, holding};
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::call::response_header::ResponseHeaders;
use crate::history::archive::{Archive, ArchiveRead};
use crate::history::stored::{self, EMPTY_REVISION};
use crate::kv::reader::Reader;
use crate::{Api, Error, Limits};

/// A page ends with the revision or key that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
/// The memory of a page: as it is read, decoded, and encoded.
const PAGE_MEMORY_BYTES: usize = 3 * PAGE_BYTES;
/// How many calls read the archive at a time. Each holds some of its objects in memory.
const ARCHIVE_READS: usize = 2;
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(240);
const UNREADABLE: &str = "the archive cannot be read; the member's log says why";

/// Serves `historypb.History`.
pub(crate) struct HistoryService {
    raft: Raft<Reply>,
    views: Views,
    limits: Limits,
    headers: Arc<ResponseHeaders>,
    authorizer: Arc<Authorizer>,
    admission: Arc<Admission>,
    reader: Arc<Reader>,
    archive: Option<Arc<dyn Archive>>,
    archive_reads: Semaphore,
}

impl HistoryService {
    pub(crate) fn new(api: &Api, archive: Option<Arc<dyn Archive>>) -> HistoryService {
        HistoryService {
            raft: api.raft.clone(),
            views: api.views.clone(),
            limits: api.limits.clone(),
            headers: ResponseHeaders::new(api),
            authorizer: Authorizer::new(api),
            admission: Admission::new(api),
            reader: Reader::new(api),
            archive,
            archive_reads: Semaphore::new(ARCHIVE_READS),
        }
    }

    pub(crate) async fn changes(
        &self,
        request: Request<ChangesRequest>,
    ) -> Result<Response<ChangesResponse>, Status> {
        let (caller, mut request) = Caller::split(request);
        let identity = self.permit(&caller, &request.key, &request.range_end).await?;
        let current = self.views.mvcc.revision();
        if request.last_revision > current {
            return Err(Error::FutureRevision.into());
        } else if request.last_revision <= 0 {
            request.last_revision = current;
        }
        request.first_revision = request.first_revision.max(EMPTY_REVISION + 1);
        let mut page = self.page(&caller, &request).await?;
        self.authorizer.check_unchanged(&identity)?;
        if page.next_revision > request.last_revision {
            page.next_revision = 0;
        }
        if request.keys_only {
            let events = page.changes.iter_mut().flat_map(|change| &mut change.events);
            events.flat_map(|event| &mut event.kv).for_each(|kv| kv.value = Bytes::new());
        }
        page.header = Some(self.headers.header(current));
        Ok(self.respond(&caller, &request.key, page))
    }

    pub(crate) async fn revision_at(
        &self,
        request: Request<RevisionAtRequest>,
    ) -> Result<Response<RevisionAtResponse>, Status> {
        let (caller, RevisionAtRequest { time_micros }) = Caller::split(request);
        self.admission.throttle(&caller, b"").await?;
        let deadline = caller.deadline(&self.limits);
        make_linearizable(&self.raft, deadline).await?;
        self.authorizer.permit_any_user(&caller, deadline).await?;
        let read = move |views: &Views, _: &mut _| stored::revision_at(views, time_micros);
        let mut found = self.reader.read_admitted(&caller, PAGE_MEMORY_BYTES, read).await?.0;
        if let Some(archive) = self.archive.as_ref().filter(|_| !found.exact)
            && let Some(archived) = self.read_archive(archive.revision_at(time_micros)).await
            && (found.revision..=self.views.mvcc.revision()).contains(&archived.revision)
        {
            found = archived;
        }
        found.header = self.headers.complete_header(None);
        Ok(self.respond(&caller, b"", found))
    }

    pub(crate) async fn archived_range(
        &self,
        request: Request<ArchivedRangeRequest>,
    ) -> Result<Response<ArchivedRangeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let identity = self.permit(&caller, &request.key, &request.range_end).await?;
        if request.revision > self.views.mvcc.revision() {
            return Err(Error::FutureRevision.into());
        }
        let archive = self.archive.as_ref().ok_or(Error::Compacted)?;
        let page = self.read_archive(archive.range(request.clone(), PAGE_BYTES)).await;
        let mut page = page.ok_or_else(|| Error::other(UNREADABLE))?.ok_or(Error::Compacted)?;
        self.authorizer.check_unchanged(&identity)?;
        page.header = self.headers.complete_header(None);
        Ok(self.respond(&caller, &request.key, page))
    }

    async fn permit(&self, caller: &Caller, key: &[u8], end: &[u8]) -> Result<Identity, Error> {
        if key.is_empty() {
            return Err(Error::EmptyKey);
        }
        self.admission.throttle(caller, key).await?;
        let deadline = caller.deadline(&self.limits);
        make_linearizable(&self.raft, deadline).await?;
        self.authorizer.permit_read(caller, deadline, key, end).await
    }

    /// The store answers only beyond its compact revision, whose deletions data from etcd may lack.
    async fn page(
        &self,
        caller: &Caller,
        request: &ChangesRequest,
    ) -> Result<ChangesResponse, Error> {
        let first_revision = request.first_revision;
        if first_revision > request.last_revision {
            return Ok(ChangesResponse::default());
        }
        if first_revision > self.views.mvcc.compact_revision() {
            let request = request.clone();
            let read = move |views: &Views, _: &mut _| stored::changes(views, &request, PAGE_BYTES);
            match self.reader.read_admitted(caller, PAGE_MEMORY_BYTES, read).await {
                Err(Error::Compacted) => {}
                read => return Ok(read?.0),
            }
        }
        let last_revision =
            self.views.mvcc.compact_revision().clamp(first_revision, request.last_revision);
        let gap = |reason: &str| ChangesResponse {
            gap: Some(Gap {
                first_revision,
                last_revision,
                reason: format!("compacted, and {reason}"),
            }),
            ..ChangesResponse::default()
        };
        let mut page = match &self.archive {
            None => gap("the member has no --backup-url"),
            Some(archive) => {
                let read = archive
                    .changes(ChangesRequest { last_revision, ..request.clone() }, PAGE_BYTES);
                self.read_archive(read).await.unwrap_or_else(|| gap(UNREADABLE))
            }
        };
        if page.next_revision == 0 {
            page.next_revision = last_revision + 1;
        }
        Ok(page)
    }

    /// Logs a failure, and returns `None` for it.
    async fn read_archive<T>(&self, read: ArchiveRead<'_, T>) -> Option<T> {
        let in_turn = async {
            let _turn = self.archive_reads.acquire().await;
            read.await
        };
        let result = tokio::time::timeout(ARCHIVE_TIMEOUT, in_turn).await;
        let result = result.unwrap_or_else(|late| Err(late.into()));
        result
            .inspect_err(|error| tracing::warn!(%error, "cannot read history from the archive"))
            .ok()
    }

    fn respond<M: Message>(&self, caller: &Caller, key: &[u8], message: M) -> Response<M> {
        let bytes = message.encoded_len();
        self.admission.record_cost(caller, "History", key, bytes);
        holding(message, self.admission.count_response(caller, bytes))
    }
}
