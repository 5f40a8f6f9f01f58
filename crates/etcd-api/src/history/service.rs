//! Checks the rights of a caller, and reads the store or the archive.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_auth::Identity;
use etcd_grpc::response_body::Held;
use etcd_mvcc::UnclearTime;
use etcd_proto::historypb::{
    ArchivedRangeRequest, ArchivedRangeResponse, Author, Change, ChangesRequest, ChangesResponse,
    Gap, RevisionAtRequest, RevisionAtResponse, UsageRequest, UsageResponse,
};
use etcd_raft::RaftInternals;
use prost::Message;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::call::response_header::ResponseHeaders;
use crate::history::archive::{Archive, ArchiveRead};
use crate::history::encrypted::withhold_plain;
use crate::history::stored::{self, EMPTY_REVISION};
use crate::history::turns::Turns;
use crate::history::usage;
use crate::kv::reader::RangeReader;
use crate::kv::request_checks::check_key;
use crate::{Error, Limits};

/// A page ends with the event that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
/// The size of a page of an archived range. It is large, because each page needs a listing of the
/// archive.
const RANGE_PAGE_BYTES: usize = 8 << 20;
/// The memory of a page: as it is read, decoded, and encoded.
const PAGE_MEMORY_BYTES: usize = 3 * PAGE_BYTES;
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(240);
const BELOW_FLOOR: &str = "compacted, and only root may read the earlier history of a keyspace";
const UNREADABLE: &str = "the archive cannot be read; the member's log says why";

/// Serves `historypb.History`.
pub(crate) struct HistoryService {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) reader: Arc<RangeReader>,
    pub(super) archive: Option<Arc<dyn Archive>>,
    pub(super) root_only_archive: bool,
    pub(super) turns: Turns,
}

impl HistoryService {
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
        let (mut page, memory) = self.page(&caller, &identity, &request).await?;
        self.authorizer.confirm_read(&caller, &identity, [(&request.key, &request.range_end)])?;
        if !self.authorizer.may_see_names(&caller, &identity) {
            page.changes.iter_mut().for_each(|change| hide_other_author(change, &identity.user));
        }
        if let Some((scope, gap)) = caller.cut().zip(page.gap.as_mut()) {
            gap.reason = scope.hide_prefix(&gap.reason);
        }
        if page.next_revision > request.last_revision {
            (page.next_revision, page.next_sub_revision) = (0, 0);
        }
        page.header = Some(self.headers.header(current));
        Ok(self.respond(&caller, &request.key, page, memory))
    }

    pub(crate) async fn revision_at(
        &self,
        request: Request<RevisionAtRequest>,
    ) -> Result<Response<RevisionAtResponse>, Status> {
        let (caller, RevisionAtRequest { time_micros, age_micros }) = Caller::split(request);
        let deadline = caller.deadline(&self.limits);
        make_linearizable(&self.raft, deadline).await?;
        let identity = self.authorizer.permit_any_user(&caller, deadline).await?;
        let now_micros = self.raft.leader_micros();
        let time_micros =
            if age_micros > 0 { now_micros.saturating_sub(age_micros) } else { time_micros };
        let settle =
            move |it: UnclearTime| it.revision_for_age().filter(|_| age_micros > 0).ok_or(it);
        let read = move |views: &Views, _: &mut _| stored::revision_at(views, time_micros, settle);
        let mut found = self.reader.read_admitted(&caller, PAGE_MEMORY_BYTES, read).await?.0;
        let is_open = found.as_ref().map_or_else(UnclearTime::lacks_state, |it| !it.exact);
        if let Some(archive) = self.archive_for(&identity).ok().filter(|_| is_open) {
            let least = found.as_ref().map_or(EMPTY_REVISION, |it| it.revision);
            let is_possible = |it: i64| (least..=self.views.mvcc.revision()).contains(&it);
            let archived = self.archived_revision_at(&caller, archive, time_micros).await?;
            // The archive may not have the latest jump yet, so it settles no doubt. It can name the revisions.
            let archived = archived.map(|revision| revision.filter(|_| found.is_ok()));
            match archived.or_else(|unclear| settle(unclear).map(Some)) {
                Ok(Some(revision)) if is_possible(revision) => {
                    found = Ok(RevisionAtResponse { revision, exact: true, ..Default::default() });
                }
                Ok(_) => {}
                Err(unclear) => found = Err(unclear),
            }
        }
        let mut found = found.map_err(|it| Status::failed_precondition(it.to_string()))?;
        found.now_micros = now_micros;
        found.header = self.headers.complete_header(None);
        Ok(self.respond(&caller, b"", found, None))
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
        self.authorizer.check_floor(&identity, request.revision)?;
        let archive = self.archive_for(&identity).map_err(|_| Error::Compacted)?;
        let read = archive.range(request.clone(), RANGE_PAGE_BYTES);
        let size =
            |page: &Option<ArchivedRangeResponse>| page.as_ref().map_or(0, Message::encoded_len);
        let (page, memory) = self.read_archive(&caller, read, size).await?;
        let page = page.ok_or_else(|| Error::other(UNREADABLE))?.ok_or(Error::Compacted)?;
        // One page of several also has older values and deleted keys, which may be an earlier tenant's.
        let is_partial = request.cursor.is_some() || page.next.is_some();
        if is_partial && self.authorizer.floor(&identity) > EMPTY_REVISION {
            return Err(Error::Compacted.into());
        }
        let mut page =
            self.edit(page, |views, page| withhold_plain(views, page.kvs.iter_mut())).await?;
        self.authorizer.confirm_read(&caller, &identity, [(&request.key, &request.range_end)])?;
        page.header = self.headers.complete_header(None);
        Ok(self.respond(&caller, &request.key, page, Some(memory)))
    }

    pub(crate) async fn usage(
        &self,
        request: Request<UsageRequest>,
    ) -> Result<Response<UsageResponse>, Status> {
        let (caller, mut request) = Caller::split(request);
        let key = request.key.clone();
        let range_end = request.range_end.clone();
        let identity = match request.serializable {
            true => self.permit_serializable(&caller, &key, &range_end).await?,
            false => self.permit(&caller, &key, &range_end).await?,
        };
        self.authorizer.check_floor(&identity, request.revision)?;
        request.since_revision = request.since_revision.max(self.authorizer.floor(&identity));
        let read = move |views: &Views, _: &mut _| usage::page(&views.mvcc, &request, PAGE_BYTES);
        let (mut page, mut memory) =
            self.reader.read_admitted(&caller, PAGE_MEMORY_BYTES, read).await?;
        memory.resize(page.encoded_len());
        self.authorizer.confirm_read(&caller, &identity, [(&key, &range_end)])?;
        page.header = self.headers.complete_header(None);
        Ok(self.respond(&caller, &key, page, Some(Held::new(memory))))
    }

    /// The archive, or why this user has none.
    fn archive_for(&self, identity: &Identity) -> Result<&dyn Archive, &'static str> {
        let archive = self.archive.as_deref().ok_or("the member has no --backup-url")?;
        if self.root_only_archive && self.views.check_admin(identity).is_err() {
            return Err("only root may read the archive");
        }
        Ok(archive)
    }

    /// `None` if the archive does not know the time, or cannot be read.
    async fn archived_revision_at(
        &self,
        caller: &Caller,
        archive: &dyn Archive,
        time_micros: i64,
    ) -> Result<Result<Option<i64>, UnclearTime>, Error> {
        let read = Box::pin(async move {
            match archive.revision_at(time_micros).await {
                Ok(revision) => Ok(Ok(revision)),
                Err(error) => error.downcast::<UnclearTime>().map(|unclear| Err(*unclear)),
            }
        });
        Ok(self.read_archive(caller, read, |_| 0).await?.0.unwrap_or(Ok(None)))
    }

    async fn permit(&self, caller: &Caller, key: &[u8], end: &[u8]) -> Result<Identity, Error> {
        check_key(key)?;
        let deadline = caller.deadline(&self.limits);
        make_linearizable(&self.raft, deadline).await?;
        self.authorizer.permit_read(caller, deadline, key, end).await
    }

    /// Like [`HistoryService::permit`], but needs no quorum.
    async fn permit_serializable(
        &self,
        caller: &Caller,
        key: &[u8],
        end: &[u8],
    ) -> Result<Identity, Error> {
        check_key(key)?;
        self.authorizer.permit_read(caller, caller.deadline(&self.limits), key, end).await
    }

    /// Reads a page from the store if it starts after the compact revision, and otherwise from the
    /// archive. Data imported from etcd may lack the deletions of the compact revision itself.
    async fn page(
        &self,
        caller: &Caller,
        identity: &Identity,
        request: &ChangesRequest,
    ) -> Result<(ChangesResponse, Option<Held>), Error> {
        let first_revision = request.first_revision;
        if first_revision > request.last_revision {
            return Ok(Default::default());
        }
        let floor = self.authorizer.floor(identity);
        if first_revision <= floor {
            let last_revision = floor.min(request.last_revision);
            let gap = Some(Gap { first_revision, last_revision, reason: BELOW_FLOOR.to_owned() });
            let next_revision = last_revision + 1;
            return Ok((ChangesResponse { gap, next_revision, ..Default::default() }, None));
        }
        if first_revision > self.views.mvcc.compact_revision() {
            let request = request.clone();
            let read = move |views: &Views, _: &mut _| stored::changes(views, &request, PAGE_BYTES);
            match self.reader.read_admitted(caller, PAGE_MEMORY_BYTES, read).await {
                Err(Error::Compacted) => {}
                read => {
                    let (page, mut memory) = read?;
                    memory.resize(page.encoded_len());
                    return Ok((page, Some(Held::new(memory))));
                }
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
        let (mut page, memory) = match self.archive_for(identity) {
            Err(reason) => (gap(reason), None),
            Ok(archive) => {
                let read = archive
                    .changes(ChangesRequest { last_revision, ..request.clone() }, PAGE_BYTES);
                let (page, memory) = self.read_archive(caller, read, Message::encoded_len).await?;
                let page = self.edit(page.unwrap_or_else(|| gap(UNREADABLE)), |views, page| {
                    let events = page.changes.iter_mut().flat_map(|change| &mut change.events);
                    withhold_plain(views, events.flat_map(|event| &mut event.kv))
                });
                (page.await?, Some(memory))
            }
        };
        if page.next_revision == 0 {
            page.next_revision = last_revision + 1;
        }
        Ok((page, memory))
    }

    /// Reads a page, and returns it with memory of its `size`. Logs a failure, and returns `None` for it.
    async fn read_archive<T>(
        &self,
        caller: &Caller,
        read: ArchiveRead<'_, T>,
        size: fn(&T) -> usize,
    ) -> Result<(Option<T>, Held), Error> {
        let read = async {
            let page = timeout(ARCHIVE_TIMEOUT, read).await.unwrap_or_else(|late| Err(late.into()));
            let page = page.inspect_err(
                |error| tracing::warn!(%error, "cannot read history from the archive"),
            );
            let bytes = page.as_ref().map_or(0, size);
            (page.ok(), bytes)
        };
        let account = (self.admission.budget(), self.admission.client(caller));
        let page = timeout(2 * ARCHIVE_TIMEOUT, self.turns.read(account, PAGE_MEMORY_BYTES, read));
        page.await.map_err(|_| Error::TooManyRequests)?
    }

    /// Changes a page on a blocking thread. It reserves no memory, since it must not wait for more while it holds the
    /// page's.
    async fn edit<P: Send + 'static>(
        &self,
        mut page: P,
        edit: fn(&Views, &mut P) -> Result<(), etcd_apply::Error>,
    ) -> Result<P, Error> {
        let views = self.views.clone();
        let edited = self.admission.budget().read(move || edit(&views, &mut page).map(|()| page));
        Ok(edited.await.ok_or(Error::Stopped)??)
    }

    /// The response keeps its memory until it is sent, so that further reads wait for a stalled client.
    fn respond<M: Message>(
        &self,
        caller: &Caller,
        key: &[u8],
        message: M,
        memory: Option<Held>,
    ) -> Response<M> {
        let bytes = message.encoded_len();
        self.admission.record_response(caller, "History", key, bytes, bytes);
        let mut response = Response::new(message);
        if let Some(memory) = memory {
            response.extensions_mut().insert(memory);
        }
        response
    }
}

/// Removes the user, the certificate and the address of a change that `user` has not made.
fn hide_other_author(change: &mut Change, user: &str) {
    if let Some(author) = change.author.take_if(|it| user.is_empty() || it.user != user) {
        let Author { revoked_lease, expired_lease, .. } = author;
        let rest = Author { revoked_lease, expired_lease, ..Author::default() };
        change.author = (rest != Author::default()).then_some(rest);
    }
}
