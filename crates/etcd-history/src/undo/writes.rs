//! Writes the steps of a plan in guarded txns.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use etcd_cli::Failure;
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_console::Result;
use etcd_console::terminal::{interruption, progress_bar};
use etcd_namespace::Fence;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use etcd_proto::mvccpb::KeyValue;
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::quotas::QuotaUse;
use super::step::{Status, Step};
use crate::pace::{Pace, tenant_limits};

/// This fits etcd's default limit. A txn that a member refuses is halved.
pub(super) const TXN_KEYS: usize = 128;

const INTERRUPTED: &str = "interrupted: run it again to write the rest";

/// Supplies the value of a key's target, right before it is written.
pub(crate) type ValueOf<'v> = &'v dyn Fn(&Bytes, &KeyValue) -> Result<Bytes>;

/// When a step is written if a quota is short. A member does not count the room that a txn makes for that txn's own puts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Deletion,
    ShorterValue,
    Other,
}

/// Sets the status of each step that it tries. A signal ends it after the txns in flight. `advice` says what to
/// do for a lack of space. The restore of a keyspace gives its `fence`, which each txn then has.
pub(crate) async fn execute(
    client: &Client,
    steps: &mut [Step],
    value_of: ValueOf<'_>,
    fence: Option<Fence<'_>>,
    advice: impl Future<Output = &'static str>,
) -> Result {
    let planned = || steps.iter().filter(|step| step.status == Status::Planned);
    let mut keys = Vec::from_iter(planned().map(|step| &step.key));
    if keys.is_empty() {
        return Ok(());
    }
    keys.sort();
    let limits = tenant_limits(client).await;
    let pace = Pace::of(&limits, |prefix| {
        let first = keys.get(keys.partition_point(|key| &key[..] < prefix));
        first.is_some_and(|key| key.starts_with(prefix))
    });
    pace.announce(planned().map(put_bytes).sum::<usize>() as u64);
    let is_room_short = QuotaUse::of(&limits, steps).iter().any(QuotaUse::needs_room_first);
    let mut stages = stages(steps, |step| if is_room_short { turn(step) } else { Turn::Other });
    let count = stages.iter().map(Vec::len).sum::<usize>();
    let bar = progress_bar(count as u64, "{wide_bar} {pos}/{len}");
    let mut interrupted = interruption()?;
    let txn_keys = TXN_KEYS - usize::from(fence.is_some());
    let mut pending =
        Vec::from_iter(stages.iter_mut().flat_map(|it| it.chunks_mut(txn_keys)).rev());
    // After a restore of one revision the tenant's watchers resume at the floor, and do not list again. Those of
    // Kubernetes can miss objects that change together. So a restore writes its first key alone.
    let mut wants_one_key = fence.is_some();
    while let Some(batch) = pending.pop() {
        if (&mut interrupted).now_or_never().is_some() {
            return Err(Failure::interrupted(INTERRUPTED));
        }
        // Each of Kubernetes' objects gets a txn of its own, and those of a batch are in flight together. A batch
        // that is too much for that gets halved.
        let is_apart = batch[0].kubernetes.is_some();
        let is_too_much = wants_one_key || (is_apart && !fits_in_flight(batch, pace));
        if is_too_much && batch.len() > 1 {
            pending.extend(halves(batch));
            continue;
        }
        let txns = if is_apart { batch.chunks_mut(1).collect() } else { vec![batch] };
        let writes = join_all(txns.iter().map(|txn| write(client, txn, value_of, fence, pace)));
        let (outcomes, is_interrupted) = finish(client, writes, &mut interrupted).await;
        let mut first_error = None;
        if outcomes.iter().any(|it| matches!(it, Ok(Status::Written(_)))) {
            wants_one_key = false;
        }
        for (txn, outcome) in txns.into_iter().zip(outcomes) {
            match outcome {
                Ok(status) if txn.len() == 1 || matches!(status, Status::Written(_)) => {
                    txn.iter_mut().for_each(|step| step.status = status);
                    bar.inc(txn.len() as u64);
                }
                Ok(_) => pending.extend(halves(txn)),
                Err(error) => {
                    if is_unanswered(&error) {
                        txn.iter_mut().for_each(|step| step.status = Status::Unknown);
                    }
                    first_error.get_or_insert(error);
                }
            }
        }
        if is_interrupted && (first_error.is_some() || !pending.is_empty()) {
            return Err(Failure::interrupted(INTERRUPTED));
        }
        if let Some(error) = first_error {
            return Err(explain(error, advice).await);
        }
    }
    Ok(())
}

/// Waits for the txns in flight, and also returns whether a signal has come. After one, no refused txn is repeated.
async fn finish<T>(
    client: &Client,
    writes: impl Future<Output = T>,
    interrupted: impl Future<Output = ()>,
) -> (T, bool) {
    let mut writes = pin!(writes);
    tokio::select! {
        outcomes = &mut writes => (outcomes, false),
        () = interrupted => {
            client.stop_waiting();
            (writes.await, true)
        }
    }
}

/// The second half first, for a stack.
fn halves<T>(batch: &mut [T]) -> [&mut [T]; 2] {
    let (first, second) = batch.split_at_mut(batch.len() / 2);
    [second, first]
}

/// The puts of Kubernetes' objects keep their order, since a volume that precedes its claim may be erased.
fn turn(step: &Step) -> Turn {
    match step.target {
        None => Turn::Deletion,
        Some(_) if step.added_bytes() < 0 && step.kubernetes.is_none() => Turn::ShorterValue,
        Some(_) => Turn::Other,
    }
}

/// The planned steps, in groups that are written one after the other. In each turn those are the keys that are not
/// Kubernetes', and then each stage of its objects.
fn stages(steps: &mut [Step], turn: impl Fn(&Step) -> Turn) -> Vec<Vec<&mut Step>> {
    let objects = Vec::from_iter(steps.iter().filter_map(Step::planned_object));
    let mut of_objects = etcd_kube::stages(&objects).into_iter();
    let mut stages = BTreeMap::<_, Vec<_>>::new();
    for step in steps.iter_mut().filter(|step| step.status == Status::Planned) {
        let stage = step.kubernetes.as_ref().and_then(|_| of_objects.next());
        stages.entry((turn(step), stage)).or_default().push(step);
    }
    stages.into_values().collect()
}

fn put_bytes(step: &Step) -> usize {
    step.target_bytes as usize
}

fn fits_in_flight(batch: &[&mut Step], pace: Pace) -> bool {
    let bytes: usize = batch.iter().map(|step| put_bytes(step)).sum();
    batch.len() <= pace.requests_at_once() && bytes <= pace.bytes_at_once()
}

fn is_unanswered(error: &Error) -> bool {
    (error.is_unavailable() && !error.is_refusal()) || *error == Error::DeadlineExceeded
}

async fn explain(error: Error, advice: impl Future<Output = &'static str>) -> Failure {
    if is_unanswered(&error) || error.is_refusal() {
        Failure::error(format!("{error}: run it again to write the rest"))
    } else if error.is_prefix_quota() {
        Failure::error(format!(
            "{error}. The keys that were not written are as they were. Make room, and run this again to write them"
        ))
    } else if error.is("mvcc: database space exceeded") {
        Failure::error(format!(
            "{error}. {}. Then disarm the alarm, and run this again to write the rest",
            advice.await
        ))
    } else {
        error.into()
    }
}

/// Writes all steps in one txn, or none. After a failure, the status applies to at least one step,
/// or for `TooLarge` to their total size.
async fn write(
    client: &Client,
    batch: &[&mut Step],
    value_of: ValueOf<'_>,
    fence: Option<Fence<'_>>,
    pace: Pace,
) -> Result<Status, Error> {
    let is_too_large = |bytes: usize| batch.len() > 1 && bytes > pace.bytes_at_once();
    // This check spares reading the values of a batch that gets halved.
    if is_too_large(batch.iter().map(|step| put_bytes(step)).sum()) {
        return Ok(Status::TooLarge);
    }
    let success = batch.iter().map(|step| operation(step, value_of)).collect::<Result<_>>();
    let guards = batch.iter().map(|step| guard(&step.key, step.mod_revision));
    let txn = TxnRequest {
        compare: guards.chain(fence.map(Fence::compare)).collect(),
        success: success.map_err(|failure| Error::Other(failure.message))?,
        failure: Vec::new(),
    };
    if is_too_large(prost::Message::encoded_len(&txn)) {
        return Ok(Status::TooLarge);
    }
    send(client, txn).await
}

/// Whether the txn of one step in a keyspace is within the limits for requests. No call tells those of a member, so this
/// sends the txn with comparisons that fail.
pub(crate) async fn fits(
    client: &Client,
    keyspace: &str,
    step: &Step,
    value_of: ValueOf<'_>,
) -> Result<bool> {
    // Only as the last comparison would it make the member refuse the txn.
    let fence = Fence { prefix: keyspace, epoch: 0 }.compare();
    let txn = TxnRequest {
        compare: vec![fence, guard(&step.key, i64::MAX)],
        success: vec![operation(step, value_of)?],
        failure: Vec::new(),
    };
    Ok(send(client, txn).await? != Status::TooLarge)
}

async fn send(client: &Client, txn: TxnRequest) -> Result<Status, Error> {
    match client.timed().call(txn).await {
        Ok(response) if response.succeeded => {
            Ok(Status::Written(response.header.unwrap_or_default().revision))
        }
        Ok(_) => Ok(Status::Changed),
        Err(error) if error.is("requested lease not found") => Ok(Status::LeaseGone),
        Err(error) if error.is_too_large() => Ok(Status::TooLarge),
        Err(error) => Err(error),
    }
}

fn guard(key: &Bytes, mod_revision: i64) -> Compare {
    Compare {
        key: key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}

fn operation(step: &Step, value_of: ValueOf<'_>) -> Result<RequestOp> {
    let key = step.key.clone();
    let request = match &step.target {
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        Some(kv) => Request::RequestPut(PutRequest {
            key,
            value: value_of(&step.key, kv)?,
            lease: kv.lease,
            ..Default::default()
        }),
    };
    Ok(RequestOp { request: Some(request) })
}
