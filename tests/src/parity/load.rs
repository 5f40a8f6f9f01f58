//! Sends the generated operations to a cluster whose members may stop at any time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::CHECKSUM_ALARM_ID;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use pb::request_op::Request;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use super::call::Call;
use super::call_result::CallResult;
use super::caller::{ADMIN, ADMIN_PASSWORD, Caller};
use super::generate::{Generator, STACK_BYTES};
use super::id_map::IdMap;
use super::operation::{Operation, STREAMS, Step};
use super::pair::create_admin;
use super::relative_revision::Position;
use super::service_response::ServiceResponse;
use super::version_quirks::is_sort_known;
use super::watch_stream::Stream;
use crate::Release;
use crate::wait::eventually;

/// The number of operations in a sequence.
const OPERATIONS: usize = 100;
/// How long a call may take. Without a quorum none ends.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a lock or a campaign may wait for the holder.
const WAIT_TIMEOUT: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(10);
/// Less than the minimum of any member.
const SHORT_TTL_SECONDS: i64 = 1;
/// Go sorts up to twelve items in a stable way.
const SHARING_PERMISSIONS: usize = 24;

/// Two clients. One sends the generated sequences. The other one puts keys with short leases, and changes permissions.
pub struct Load {
    progress: Arc<Progress>,
    thread: JoinHandle<Acknowledged>,
}

#[derive(Default)]
struct Progress {
    /// The generated operations that have succeeded.
    generated: AtomicU64,
    leased_puts: AtomicU64,
    is_over: AtomicBool,
}

/// What the responses prove to be committed.
#[derive(Debug, Default)]
pub struct Acknowledged {
    /// The highest revision.
    pub revision: i64,
    /// The puts, each with its revision.
    pub puts: Vec<(i64, pb::PutRequest)>,
}

impl Load {
    /// Starts the clients of the members at `urls`, which must have authentication disabled, and behave like `release`.
    ///
    /// # Panics
    ///
    /// When no thread can be started.
    pub fn start(urls: Vec<String>, release: Release, seed: u64) -> Load {
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        let work = move || {
            block_on(async {
                let mut generated = Sender::new(&urls);
                let mut leased = Sender::new(&urls);
                let sequences = generated.send_sequences(release, seed, &shared);
                tokio::join!(sequences, leased.put_leased(&shared));
                let mut all = generated.acknowledged;
                all.revision = all.revision.max(leased.acknowledged.revision);
                all.puts.extend(leased.acknowledged.puts);
                all
            })
        };
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(work).expect("a thread");
        Load { progress, thread }
    }

    /// Waits until this many more generated operations have succeeded, and a put with a short lease.
    pub fn wait_for(&self, operations: u64) {
        let Progress { generated, leased_puts, .. } = &*self.progress;
        for (counter, more) in [(generated, operations), (leased_puts, 1)] {
            let target = counter.load(Relaxed) + more;
            eventually("more operations", || (counter.load(Relaxed) >= target).then_some(()));
        }
    }

    /// Ends the clients.
    ///
    /// # Panics
    ///
    /// When one has panicked.
    pub fn finish(self) -> Acknowledged {
        self.progress.is_over.store(true, Relaxed);
        self.thread.join().expect("the clients do not panic")
    }

    /// Disables authentication, and disarms the alarms that a load has raised. Returns whether that has succeeded.
    pub fn clean_up(url: &str) -> bool {
        block_on(async { Sender::new(&[url.to_owned()]).clean_up(0).await })
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(future)
}

struct Sender {
    channels: Vec<Channel>,
    id_map: IdMap,
    streams: [Option<Stream>; STREAMS],
    position: Position,
    acknowledged: Acknowledged,
}

impl Sender {
    fn new(urls: &[String]) -> Sender {
        let channel =
            |url: &String| Endpoint::from_shared(url.clone()).expect("a URL").connect_lazy();
        Sender {
            channels: urls.iter().map(channel).collect(),
            id_map: IdMap::of(1),
            streams: [const { None }; STREAMS],
            position: Position::EMPTY,
            acknowledged: Acknowledged::default(),
        }
    }

    async fn send_sequences(&mut self, release: Release, seed: u64, progress: &Progress) {
        // Without the admin, nobody might be able to disable authentication again.
        for operation in create_admin() {
            while !is_done(&self.call(0, None, &operation).await) && !progress.is_over.load(Relaxed)
            {
                sleep(PAUSE).await;
            }
        }
        let generator = Generator::new(seed);
        for number in 0.. {
            for tree in generator.sequence(number, OPERATIONS) {
                if progress.is_over.load(Relaxed) {
                    return;
                }
                let mut step = tree.current();
                if release != Release::V3_7
                    && let Operation::Txn(txn) = &mut step.operation
                {
                    remove_reads(txn);
                    if matches!(step.caller, Caller::Token(_)) {
                        remove_unchecked_parts(txn);
                    }
                }
                if self.send(step).await {
                    progress.generated.fetch_add(1, Relaxed);
                }
            }
            for member in 0..self.channels.len() {
                if self.clean_up(member).await {
                    break;
                }
            }
        }
    }

    /// Returns whether it was a call that has succeeded.
    async fn send(&mut self, step: Step) -> bool {
        let member = step.member % self.channels.len();
        let token = match step.caller {
            Caller::Token(slot) => self.id_map.token(slot),
            Caller::Forged(token) => Some(token.to_owned()),
            Caller::Anonymous | Caller::Admin => None,
        };
        match step.operation.at(self.position) {
            Operation::Watch { stream, actions } => {
                let open = || Stream::open(&self.channels[member], token);
                let stream = self.streams[stream].get_or_insert_with(open);
                while stream.try_next().is_some_and(|received| received.is_ok()) {}
                actions.iter().for_each(|action| stream.send(action.message(&[])));
            }
            Operation::Close { stream, .. } => self.streams[stream] = None,
            Operation::Expire => {}
            operation if is_harmful(&operation) => {}
            operation => {
                return self.call(member, token.as_deref(), &operation).await.error().is_none();
            }
        }
        false
    }

    async fn put_leased(&mut self, progress: &Progress) {
        let mut token = None;
        for number in (0..).take_while(|_| !progress.is_over.load(Relaxed)) {
            sleep(PAUSE).await;
            let member = number % self.channels.len();
            let grant = pb::LeaseGrantRequest { ttl: SHORT_TTL_SECONDS, id: 0 };
            let grant = Operation::Call(Call::LeaseGrant(grant));
            let granted = CallResult::fetch(&grant, &self.channels[member], token.as_deref());
            let Ok(CallResult::ServiceResponse(ServiceResponse::LeaseGrant(lease))) =
                timeout(CALL_TIMEOUT, granted).await
            else {
                token = self.admin_token(member).await.or(token);
                continue;
            };
            let key = format!("leased/{number}").into();
            let put = pb::PutRequest { key, lease: lease.id, ..Default::default() };
            if self.call(member, token.as_deref(), &Operation::Put(put)).await.error().is_none() {
                progress.leased_puts.fetch_add(1, Relaxed);
            }
            self.change_permission(member, token.as_deref(), number).await;
        }
    }

    /// Changes the type of a permission in a large role. It shares its start key, so etcd's order of them is arbitrary.
    async fn change_permission(&mut self, member: usize, token: Option<&str>, number: usize) {
        let (role, slot) = ("shared".to_owned(), number * 7 % SHARING_PERMISSIONS);
        let key = Bytes::from(format!("shared/{}", slot % 3));
        let range_end = Bytes::from(format!("shared/end{slot}"));
        let perm_type = (number / SHARING_PERMISSIONS % 3) as i32;
        let perm = Some(Permission { perm_type, key: key.clone(), range_end: range_end.clone() });
        for call in [
            Call::RoleAdd(pb::AuthRoleAddRequest { name: role.clone() }),
            Call::RoleRevokePermission(pb::AuthRoleRevokePermissionRequest {
                role: role.clone(),
                key,
                range_end,
            }),
            Call::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name: role, perm }),
        ] {
            let result = self.call(member, token, &Operation::Call(call)).await;
            if !is_done(&result)
                && result.error().is_some_and(|it| !it.message.contains("not granted"))
            {
                return;
            }
        }
    }

    async fn clean_up(&mut self, member: usize) -> bool {
        let token = self.admin_token(member).await;
        self.call(member, token.as_deref(), &Operation::Call(Call::AuthDisable)).await;
        let list = Operation::Call(Call::Alarm(pb::AlarmRequest::default()));
        let listed = timeout(CALL_TIMEOUT, CallResult::fetch(&list, &self.channels[member], None));
        let Ok(CallResult::ServiceResponse(ServiceResponse::Alarm(listed))) = listed.await else {
            return false;
        };
        let mut is_clean = true;
        for pb::AlarmMember { member_id, alarm } in listed.alarms {
            if member_id != CHECKSUM_ALARM_ID {
                let action = AlarmAction::Deactivate.into();
                let disarm = Call::Alarm(pb::AlarmRequest { action, member_id, alarm });
                is_clean &=
                    self.call(member, None, &Operation::Call(disarm)).await.error().is_none();
            }
        }
        is_clean
            && self.call(member, None, &Operation::Call(Call::UserList)).await.error().is_none()
    }

    /// `None` if authentication is disabled, or the member does not serve.
    async fn admin_token(&self, member: usize) -> Option<String> {
        let login =
            pb::AuthenticateRequest { name: ADMIN.to_owned(), password: ADMIN_PASSWORD.to_owned() };
        let login = Operation::Call(Call::Authenticate(usize::MAX, login));
        match timeout(CALL_TIMEOUT, CallResult::fetch(&login, &self.channels[member], None)).await {
            Ok(CallResult::ServiceResponse(ServiceResponse::Authenticate(it))) => Some(it.token),
            _ => None,
        }
    }

    /// Makes a call, and notes what its response proves.
    async fn call(
        &mut self,
        member: usize,
        token: Option<&str>,
        operation: &Operation,
    ) -> CallResult {
        let limit = match operation {
            Operation::Call(Call::Lock(_) | Call::Campaign(_) | Call::Observe(_)) => WAIT_TIMEOUT,
            _ => CALL_TIMEOUT,
        };
        let request = self.id_map.resolve_operation(operation.clone());
        let result = timeout(limit, CallResult::fetch(&request, &self.channels[member], token));
        let mut result = result.await.unwrap_or_else(|_| CallResult::timeout());
        self.id_map.learn(operation, &mut result);
        let Some(revision) = result.revision() else { return result };
        self.position.newest = self.position.newest.max(revision);
        self.acknowledged.revision = self.position.newest;
        match request {
            Operation::Put(put) => self.acknowledged.puts.push((revision, put)),
            Operation::Compact(compact) => self.position.compacted = compact.revision,
            _ => {}
        }
        result
    }
}

/// Whether a change has succeeded, now or earlier.
fn is_done(result: &CallResult) -> bool {
    result.error().is_none_or(|error| error.message.contains("already exists"))
}

/// Whether an operation would take the admin's role away, or could crash an etcd.
fn is_harmful(operation: &Operation) -> bool {
    match operation {
        Operation::Call(Call::RoleDelete(delete)) => delete.role == "root",
        // etcd 3.4 crashes on a grant without a permission.
        Operation::Call(Call::RoleGrantPermission(grant)) => grant.perm.is_none(),
        // etcd up to 3.5 crashes on an unknown sort target.
        Operation::Range(range) | Operation::RangeStream(range) => !is_sort_known(range),
        Operation::Txn(txn) => {
            let has_unknown_sort =
                |it: &Request| matches!(it, Request::RequestRange(it) if !is_sort_known(it));
            let is_open_ended = |it: &Request| matches!(it, Request::RequestDeleteRange(it) if it.range_end[..] == [0]);
            let is_put = |it: &Request| matches!(it, Request::RequestPut(_));
            // The second kind can delete a key and put it again: see `EventHistory::puts_again`.
            has_request(txn, has_unknown_sort)
                || has_request(txn, is_open_ended) && has_request(txn, is_put)
        }
        _ => false,
    }
}

/// Up to etcd 3.6, only the member that serves a txn runs its top-level reads. If one fails, such as at a compacted
/// revision, the other members still apply the writes, and from then on acknowledge other revisions.
fn remove_reads(txn: &mut pb::TxnRequest) {
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain(|it| !matches!(it.request, Some(Request::RequestRange(_))));
    }
}

/// Up to etcd 3.6, a user may need no permission for these parts. The import can refuse a log that ends with them.
fn remove_unchecked_parts(txn: &mut pb::TxnRequest) {
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain(|it| match &it.request {
            Some(Request::RequestTxn(_)) => false,
            Some(Request::RequestPut(put)) => put.lease == 0 && !put.prev_kv,
            _ => true,
        });
    }
}

fn has_request(txn: &pb::TxnRequest, matches: fn(&Request) -> bool) -> bool {
    let mut requests = txn.success.iter().chain(&txn.failure).filter_map(|it| it.request.as_ref());
    requests.any(|request| match request {
        Request::RequestTxn(nested) => has_request(nested, matches),
        request => matches(request),
    })
}
