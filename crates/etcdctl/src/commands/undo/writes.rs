//! Writes the steps of a plan in guarded txns.

use std::collections::BTreeMap;

use etcd_cli::Failure;
use etcd_client_core::error::Error;
use etcd_client_core::{Client, TXN_BYTES};
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::step::{Status, Step};
use crate::Result;
use crate::terminal::{interruption, progress_bar};

/// This fits etcd's default limit. A txn that a member refuses is halved.
pub(super) const TXN_KEYS: usize = 128;

/// Sets the status of each step that it tries. A signal ends it after the txns in flight. `advice` says what to
/// do for a lack of space.
pub(super) async fn execute(
    client: &Client,
    steps: &mut [Step],
    advice: impl Future<Output = &'static str>,
) -> Result {
    let mut stages = stages(steps);
    let count = stages.iter().map(Vec::len).sum::<usize>();
    let bar = progress_bar(count as u64, "{wide_bar} {pos}/{len}");
    let mut interrupted = interruption()?;
    let mut pending =
        Vec::from_iter(stages.iter_mut().flat_map(|it| it.chunks_mut(TXN_KEYS)).rev());
    while let Some(batch) = pending.pop() {
        if (&mut interrupted).now_or_never().is_some() {
            return Err(Failure::interrupted("interrupted: run it again to write the rest"));
        }
        // Each of Kubernetes' objects gets a txn of its own, and those of a batch are in flight together. A batch
        // with more bytes than that may have is too large for one txn as well, and so gets halved.
        let is_apart = batch[0].kubernetes.is_some() && value_bytes(batch) <= TXN_BYTES;
        let txns = if is_apart { batch.chunks_mut(1).collect() } else { vec![batch] };
        let outcomes = join_all(txns.iter().map(|txn| write(client, txn))).await;
        let mut first_error = None;
        for (txn, outcome) in txns.into_iter().zip(outcomes) {
            match outcome {
                Ok(status) if txn.len() == 1 || matches!(status, Status::Written(_)) => {
                    txn.iter_mut().for_each(|step| step.status = status);
                    bar.inc(txn.len() as u64);
                }
                Ok(_) => {
                    let (first, second) = txn.split_at_mut(txn.len() / 2);
                    pending.extend([second, first]);
                }
                Err(error) => {
                    if is_unanswered(&error) {
                        txn.iter_mut().for_each(|step| step.status = Status::Unknown);
                    }
                    first_error.get_or_insert(error);
                }
            }
        }
        if let Some(error) = first_error {
            return Err(explain(error, advice).await);
        }
    }
    Ok(())
}

/// The planned steps, in groups that are written one after the other: the keys that are not Kubernetes', and then
/// each stage of its objects.
fn stages(steps: &mut [Step]) -> Vec<Vec<&mut Step>> {
    let objects = Vec::from_iter(steps.iter().filter_map(Step::planned_object));
    let mut of_objects = etcd_kube::stages(&objects).into_iter();
    let mut stages = BTreeMap::<_, Vec<_>>::new();
    for step in steps.iter_mut().filter(|step| step.status == Status::Planned) {
        let stage = step.kubernetes.as_ref().and_then(|_| of_objects.next());
        stages.entry(stage).or_default().push(step);
    }
    stages.into_values().collect()
}

fn value_bytes(batch: &[&mut Step]) -> usize {
    batch.iter().flat_map(|step| &step.target).map(|kv| kv.value.len()).sum()
}

fn is_unanswered(error: &Error) -> bool {
    error.is_unavailable() || *error == Error::DeadlineExceeded
}

async fn explain(error: Error, advice: impl Future<Output = &'static str>) -> Failure {
    if is_unanswered(&error) {
        Failure::error(format!("{error}: run it again to write the rest"))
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
async fn write(client: &Client, batch: &[&mut Step]) -> Result<Status, Error> {
    let (compare, success) = batch.iter().map(|step| (guard(step), operation(step))).unzip();
    let txn = TxnRequest { compare, success, failure: Vec::new() };
    if batch.len() > 1 && prost::Message::encoded_len(&txn) > TXN_BYTES {
        return Ok(Status::TooLarge);
    }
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

fn guard(step: &Step) -> Compare {
    Compare {
        key: step.key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(step.mod_revision)),
        ..Compare::default()
    }
}

fn operation(step: &Step) -> RequestOp {
    let key = step.key.clone();
    let request = match &step.target {
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        Some(kv) => Request::RequestPut(PutRequest {
            key,
            value: kv.value.clone(),
            lease: kv.lease,
            ..Default::default()
        }),
    };
    RequestOp { request: Some(request) }
}
