//! Reads earlier revisions of a cluster: from its store, and once they are compacted from its archive.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use etcd_cli::{Failure, ParsedArgs, print_error};
use etcd_client_core::Client;
use etcd_client_core::error::{COMPACTED, Error};
use etcd_client_core::key_range::successor;
use etcd_client_core::method::{RANGE_STREAM, Unary};
use etcd_console::Result;
use etcd_console::output::Printer;
use etcd_console::settings::Settings;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{
    RangeRequest, RangeResponse, RangeStreamResponse, RequestOp, ResponseHeader, TxnRequest,
};
use etcd_proto::historypb::{
    ArchivedRangeRequest, ChangesRequest, ChangesResponse, Gap, RevisionAtRequest,
};
use etcd_proto::mvccpb::KeyValue;
use tokio::time::timeout;
use tonic::Code;

use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::tenant::{self, Tenant};

const PAGE_KEYS: usize = 1000;
/// The single keys that one txn reads: the default of `--max-txn-ops`.
const TXN_KEYS: usize = 128;
/// Up to this many keys are read from the archive one by one, since the whole store may lie between
/// them.
const SINGLE_KEYS: usize = 4;
/// The times for a page of the store and of the archive, unless `--command-timeout` is set.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(300);
/// A call that takes longer says what it may be waiting for.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// The version of a key-value that has no value and no lease, since damage has destroyed them.
const LOST: i64 = -1;
/// Replaces that version in a value from the archive. There it means that the member withholds a plain value of a
/// resource that Kubernetes encrypts now, so asking the archive again is of no use.
const WITHHELD: i64 = -2;
/// The revision of the first change of a store.
const FIRST_CHANGE: i64 = 2;
const BEFORE_KEYSPACE: &str = "before the keyspace was created, and may be another tenant's";
/// The cheapest request to the history service.
const LATEST_REVISION: RevisionAtRequest =
    RevisionAtRequest { time_micros: i64::MAX, age_micros: 0 };

/// Live keys at one revision. Some may be [lost](is_lost).
pub(crate) type Values = BTreeMap<Bytes, KeyValue>;

/// A step towards the keys at a revision. It may replace or delete a key of an earlier step.
pub(crate) enum Replayed {
    /// It may be [lost](is_lost), and must be [detached](detach) to be kept.
    Put(KeyValue),
    Deletion(Bytes),
}

pub(crate) struct PastReader {
    pub(crate) client: Client,
    pub(crate) keys: Keys,
    /// The cluster's revision when the command began.
    pub(crate) current: i64,
    /// It reads no keys before this revision, and no changes up to it. Zero unless root reads a tenant's keyspace.
    pub(crate) first_revision: i64,
    /// Whose keyspace root reads.
    pub(crate) tenant: Option<Tenant>,
    /// The bound of a range from the archive, which is known only after its last page.
    pub(crate) memory: Memory,
    timeout: Option<Duration>,
}

impl PastReader {
    pub(crate) async fn connect(args: &ParsedArgs, keys: Keys) -> Result<(PastReader, Printer)> {
        let Settings { args, config, printer } = Settings::read(args).await?;
        let timeout = args.is_set("command-timeout").then_some(config.command_timeout);
        let (client, first_revision, tenant) =
            tenant::enter(&args, Client::connect(config).await?.patient()).await?;
        let Keys { key, range_end, .. } = keys.clone();
        let count = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
        let current = match client.timed().call(count).await {
            Err(error) if error.is("permission denied") && args.arguments.is_empty() => {
                return Err(Failure::error(format!("{error}: name keys that this user may read")));
            }
            response => response?.header.unwrap_or_default().revision,
        };
        let memory = Memory::UNBOUNDED;
        Ok((PastReader { client, keys, current, first_revision, tenant, memory, timeout }, printer))
    }

    fn is_before_keyspace(&self, revision: i64) -> bool {
        (1..self.first_revision).contains(&revision)
    }

    /// Fails for a revision before the creation of the tenant's keyspace.
    pub(crate) fn check_revision(&self, revision: i64) -> Result {
        match self.is_before_keyspace(revision) {
            true => Err(Failure::error(format!("revision {revision} is {BEFORE_KEYSPACE}"))),
            false => Ok(()),
        }
    }

    /// The first page of changes if they begin before the tenant's keyspace: a gap, as a member answers below a floor.
    fn gap_before_keyspace(&self, request: &ChangesRequest) -> Option<ChangesResponse> {
        let first_revision = request.first_revision.max(FIRST_CHANGE);
        let end = if request.last_revision > 0 { request.last_revision } else { self.current };
        let last_revision = self.first_revision.min(end);
        (first_revision <= last_revision).then(|| ChangesResponse {
            header: Some(ResponseHeader { revision: self.current, ..ResponseHeader::default() }),
            gap: Some(Gap { first_revision, last_revision, reason: BEFORE_KEYSPACE.to_owned() }),
            next_revision: if last_revision < end { last_revision + 1 } else { 0 },
            ..ChangesResponse::default()
        })
    }

    /// A client for one read of the store.
    fn store(&self) -> Client {
        self.client.within(self.timeout.unwrap_or(STORE_TIMEOUT))
    }

    /// Calls the history service.
    pub(crate) async fn call<R: Unary>(&self, request: R) -> Result<R::Response> {
        self.call_patiently(request).await.map_err(|error| match error {
            Error::Status(Code::Unimplemented, _) => Failure::error(
                "this server has no history service, as etcd has none: only \
                 `undo --to-revision` and `undo --from-snapshot` work with it, and `export` without \
                 --at. `import --dry-run --diff` compares with an earlier export",
            ),
            error => error.into(),
        })
    }

    /// A call for which the member may read its archive.
    async fn call_patiently<R: Unary>(&self, request: R) -> Result<R::Response, Error> {
        let client = self.client.within(self.timeout.unwrap_or(ARCHIVE_TIMEOUT));
        let mut call = pin!(client.call(request));
        if let Ok(response) = timeout(QUIET_TIME, &mut call).await {
            return response;
        }
        // After a refusal, the client has named the cause itself.
        if !client.has_waited() {
            print_error(
                "Still waiting for the member. The bucket of its backup may be slow or down: see `etcdctl doctor`.\n",
            );
        }
        call.await
    }

    /// Reads a page of changes, and leaves out those of keys that match no pattern.
    pub(crate) async fn changes(&self, request: &ChangesRequest) -> Result<ChangesResponse> {
        if let Some(gap) = self.gap_before_keyspace(request) {
            return Ok(gap);
        }
        let mut page = self.call(request.clone()).await?;
        page.changes.retain_mut(|change| {
            change.events.retain(|it| it.kv.as_ref().is_some_and(|kv| self.keys.contains(&kv.key)));
            !change.events.is_empty()
        });
        Ok(page)
    }

    pub(crate) async fn has_history(&self) -> bool {
        self.client.timed().call(LATEST_REVISION).await.is_ok()
    }

    /// Whether the server is etcd, which lacks the history service.
    pub(crate) async fn is_etcd(&self) -> bool {
        self.client.timed().call(LATEST_REVISION).await.is_err_and(|it| it.is_unknown_method())
    }

    /// Whether this user can still read a revision after a compaction.
    pub(crate) async fn is_archived(&self, revision: i64) -> bool {
        let key = self.keys.key.clone();
        let request = ArchivedRangeRequest { key, revision, ..ArchivedRangeRequest::default() };
        self.call_patiently(request).await.is_ok()
    }

    /// Passes all keys at a revision to `visit`, which must [`detach`] those that it keeps. Returns false if neither
    /// store nor archive has it.
    pub(crate) async fn scan(
        &self,
        revision: i64,
        mut visit: impl FnMut(KeyValue) -> Result,
    ) -> Result<bool> {
        let Some(rest) = self.scan_store(revision, &mut visit).await? else { return Ok(true) };
        let rest = self.archived(rest, revision, |key| self.keys.contains(key)).await?;
        let Some(rest) = rest else { return Ok(false) };
        rest.into_values().try_for_each(visit)?;
        Ok(true)
    }

    /// Like [`PastReader::scan`], but holds nothing of the archive in memory.
    pub(crate) async fn replay(
        &self,
        revision: i64,
        mut visit: impl FnMut(Replayed) -> Result,
    ) -> Result<bool> {
        let rest = self.scan_store(revision, |kv| visit(Replayed::Put(kv))).await?;
        let Some(rest) = rest else { return Ok(true) };
        self.replay_archive(rest, revision, |key| self.keys.contains(key), visit).await
    }

    /// Returns the keys that it has not read, if the revision is compacted.
    async fn scan_store(
        &self,
        revision: i64,
        mut visit: impl FnMut(KeyValue) -> Result,
    ) -> Result<Option<Keys>> {
        self.check_revision(revision)?;
        let mut rest = self.keys.clone();
        let mut visit_page = |kvs: Vec<KeyValue>, rest: &mut Keys| {
            if let Some(last) = kvs.last().filter(|_| !rest.is_single()) {
                rest.key = successor(&last.key);
            }
            kvs.into_iter().filter(|kv| self.keys.contains(&kv.key)).try_for_each(&mut visit)
        };
        if !rest.is_single() && self.stream(revision, |kvs| visit_page(kvs, &mut rest)).await? {
            return Ok(None);
        }
        while let Some((kvs, more)) = self.page(rest.clone(), revision).await? {
            let is_last = kvs.is_empty() || !more;
            visit_page(kvs, &mut rest)?;
            if is_last {
                return Ok(None);
            }
        }
        Ok(Some(rest))
    }

    /// Reads by RangeStream. Returns false if the server lacks it, or the stream ends early. Pages then read the
    /// rest, since they get past a lost member, damage and a compaction.
    async fn stream(
        &self,
        revision: i64,
        mut visit_page: impl FnMut(Vec<KeyValue>) -> Result,
    ) -> Result<bool> {
        let failed = |error: Error| match error {
            Error::DeadlineExceeded => Err(Failure::from(error)),
            _ => Ok(false),
        };
        let Keys { key, range_end, .. } = self.keys.clone();
        let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
        let mut stream = match self.store().open(RANGE_STREAM, &request).await {
            Ok(stream) => stream,
            Err(error) if error.is_refusal() => return Err(error.into()),
            Err(error) => return failed(error),
        };
        // Only the last message has a header.
        let mut is_whole = false;
        loop {
            let next = stream.next::<RangeStreamResponse>();
            match self.store().limit(next).await {
                Ok(Some(message)) => {
                    let page = message.range_response.unwrap_or_default();
                    is_whole = page.header.is_some();
                    visit_page(page.kvs)?;
                }
                Ok(None) => return Ok(is_whole),
                Err(error) => return failed(error),
            }
        }
    }

    /// All keys at a revision; `None` if neither store nor archive has it.
    pub(crate) async fn all_values(&self, revision: i64) -> Result<Option<Values>> {
        let mut values = Values::new();
        let keep = |kv| {
            let kv = detach(kv);
            values.insert(kv.key.clone(), kv);
            Ok(())
        };
        let is_known = self.scan(revision, keep).await?;
        self.recover_lost(&mut values, revision).await;
        Ok(is_known.then_some(values))
    }

    /// Those of some keys that were live at a revision; `None` if neither store nor archive has it for this reader.
    pub(crate) async fn values(
        &self,
        wanted: BTreeSet<Bytes>,
        revision: i64,
    ) -> Result<Option<Values>> {
        if self.is_before_keyspace(revision) {
            return Ok(None);
        }
        let (wanted, mut values) = (Vec::from_iter(wanted), Values::new());
        for (keys, start) in wanted.chunks(TXN_KEYS).zip((0..).step_by(TXN_KEYS)) {
            let Some(kvs) = self.stored(keys, revision).await? else {
                let Some(rest) = self.archived_keys(&wanted[start..], revision).await? else {
                    return Ok(None);
                };
                values.extend(rest);
                break;
            };
            values.extend(kvs.into_iter().map(detach).map(|kv| (kv.key.clone(), kv)));
        }
        Ok(Some(values))
    }

    /// Reads a few keys from the store, and none between them; `None` if the revision is compacted.
    async fn stored(&self, keys: &[Bytes], revision: i64) -> Result<Option<Vec<KeyValue>>> {
        let get = |key: &Bytes| {
            let range = RangeRequest { key: key.clone(), revision, ..RangeRequest::default() };
            RequestOp { request: Some(Request::RequestRange(range)) }
        };
        let txn = TxnRequest { success: keys.iter().map(get).collect(), ..TxnRequest::default() };
        match self.store().call(txn).await {
            Ok(txn) => {
                let kvs = txn.responses.into_iter().flat_map(|it| match it.response {
                    Some(Response::ResponseRange(range)) => range.kvs,
                    _ => Vec::new(),
                });
                return Ok(Some(kvs.collect()));
            }
            Err(error) if error == Error::DeadlineExceeded || error.is_refusal() => {
                return Err(error.into());
            }
            // Single reads get past damage and the limits of a txn, and tell a compaction.
            Err(_) => {}
        }
        let mut kvs = Vec::new();
        for key in keys {
            let page = self.page(Keys::range(key.clone(), Bytes::new()), revision).await?;
            let Some((found, _)) = page else { return Ok(None) };
            kvs.extend(found);
        }
        Ok(Some(kvs))
    }

    /// Reads ascending keys from the archive; `None` if none has the revision.
    async fn archived_keys(&self, wanted: &[Bytes], revision: i64) -> Result<Option<Values>> {
        let spans = match wanted {
            [first, .., last] if wanted.len() > SINGLE_KEYS => {
                vec![Keys::range(first.clone(), successor(last))]
            }
            _ => wanted.iter().map(|key| Keys::range(key.clone(), Bytes::new())).collect(),
        };
        let mut values = Values::new();
        for span in spans {
            let found = self.archived(span, revision, |key| wanted.binary_search(key).is_ok());
            let Some(found) = found.await? else { return Ok(None) };
            values.extend(found);
        }
        Ok(Some(values))
    }

    /// Replaces the lost ones of the values at a revision by those of the archive, as far as it has them.
    pub(crate) async fn recover_lost(&self, values: &mut Values, revision: i64) {
        for (key, kv) in values.iter_mut().filter(|(_, kv)| kv.version == LOST) {
            let found = self.archived(Keys::range(key.clone(), Bytes::new()), revision, |_| true);
            match found.await.map(|found| found?.remove(key)) {
                Ok(Some(archived)) if archived.mod_revision == kv.mod_revision => *kv = archived,
                Ok(_) => {}
                // Each further key would wait for the same failure.
                Err(failure) => {
                    return print_error(&format!("cannot read the archive: {}\n", failure.message));
                }
            }
        }
    }

    /// Reads a range. If a value in it is damaged, lists the keys and reads each value alone.
    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let read = async |request: RangeRequest| self.store().call(request).await;
        match read(request.clone()).await {
            Err(error) if error.is_damage() => {}
            page => return page,
        }
        let revision = request.revision;
        let mut page = read(RangeRequest { keys_only: true, ..request }).await?;
        for kv in &mut page.kvs {
            match read(RangeRequest { key: kv.key.clone(), revision, ..Default::default() }).await {
                Err(error) if error.is_damage() => kv.version = LOST,
                single => {
                    *kv = single?.kvs.pop().unwrap_or(KeyValue { version: LOST, ..kv.clone() })
                }
            }
        }
        Ok(page)
    }

    /// The first keys of a range, and whether more follow; `None` if the revision is compacted.
    async fn page(&self, keys: Keys, revision: i64) -> Result<Option<(Vec<KeyValue>, bool)>> {
        let Keys { key, range_end, .. } = keys;
        let limit = PAGE_KEYS as i64;
        match self
            .range(RangeRequest { key, range_end, revision, limit, ..Default::default() })
            .await
        {
            // Revision 1 is the empty store.
            Err(Error::Status(_, text)) if text == COMPACTED && revision == 1 => {
                Ok(Some((Vec::new(), false)))
            }
            Err(Error::Status(_, text)) if text == COMPACTED => Ok(None),
            page => Ok(Some(page.map(|page| (page.kvs, page.more))?)),
        }
    }

    /// The wanted keys of a range; `None` if no archive has the revision.
    async fn archived(
        &self,
        keys: Keys,
        revision: i64,
        is_wanted: impl Fn(&Bytes) -> bool,
    ) -> Result<Option<Values>> {
        let mut values = Values::new();
        let mut memory = self.memory;
        let keep = |replayed| {
            let replaced = match replayed {
                Replayed::Deletion(key) => values.remove(&key),
                Replayed::Put(kv) => {
                    let kv = detach(kv);
                    memory.hold(&kv)?;
                    values.insert(kv.key.clone(), kv)
                }
            };
            memory.release(replaced);
            Ok(())
        };
        let is_known = self.replay_archive(keys, revision, is_wanted, keep).await?;
        Ok(is_known.then_some(values))
    }

    /// Returns false if no archive has the revision.
    async fn replay_archive(
        &self,
        Keys { key, range_end, .. }: Keys,
        revision: i64,
        is_wanted: impl Fn(&Bytes) -> bool,
        mut visit: impl FnMut(Replayed) -> Result,
    ) -> Result<bool> {
        let mut request = ArchivedRangeRequest { key, range_end, revision, cursor: None };
        loop {
            let page = match self.call_patiently(request.clone()).await {
                Err(Error::Status(code, text))
                    if code == Code::Unimplemented || text == COMPACTED =>
                {
                    return Ok(false);
                }
                page => page?,
            };
            page.deleted_keys.into_iter().map(Replayed::Deletion).try_for_each(&mut visit)?;
            for kv in page.kvs.into_iter().filter(|kv| is_wanted(&kv.key)) {
                let kv = if is_lost(&kv) { KeyValue { version: WITHHELD, ..kv } } else { kv };
                visit(Replayed::Put(kv))?;
            }
            request.cursor = page.next;
            if request.cursor.is_none() {
                return Ok(true);
            }
        }
    }
}

/// Whether the member cannot read this value, or withholds it. The key and its revisions are right.
pub(crate) fn is_lost(kv: &KeyValue) -> bool {
    kv.version == LOST || is_withheld(kv)
}

/// Whether the value is [lost](is_lost) only because it was plain, and Kubernetes encrypts its resource now.
pub(crate) fn is_withheld(kv: &KeyValue) -> bool {
    kv.version == WITHHELD
}

/// Copies a key-value, so that it does not keep its whole page in memory.
pub(crate) fn detach(kv: KeyValue) -> KeyValue {
    KeyValue { key: kv.key.to_vec().into(), value: kv.value.to_vec().into(), ..kv }
}
