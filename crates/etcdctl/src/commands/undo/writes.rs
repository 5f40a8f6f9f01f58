//! Writes the steps of a plan in guarded txns.

use etcd_cli::Failure;
use etcd_client_core::error::Error;
use etcd_client_core::{Client, TXN_BYTES};
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use futures_util::FutureExt as _;

use super::step::{Status, Step};
use crate::Result;
use crate::terminal::{interruption, progress_bar};

/// This fits etcd's default limit. A txn that a member refuses is halved.
pub(super) const TXN_KEYS: usize = 128;

/// Sets the status of each step that it tries. A signal ends it after the txn in flight. `advice` says what to
/// do for a lack of space.
pub(super) async fn execute(
    client: &Client,
    steps: &mut [Step],
    advice: impl Future<Output = &'static str>,
) -> Result {
    let mut planned: Vec<_> = steps.iter_mut().filter(|it| it.status == Status::Planned).collect();
    let (bar, mut interrupted) =
        (progress_bar(planned.len() as u64, "{wide_bar} {pos}/{len}"), interruption()?);
    let mut pending: Vec<_> = planned.chunks_mut(TXN_KEYS).rev().collect();
    while let Some(batch) = pending.pop() {
        if (&mut interrupted).now_or_never().is_some() {
            return Err(Failure::interrupted("interrupted: run it again to write the rest"));
        }
        let status = match write(client, batch).await {
            Ok(status) => status,
            Err(error) if error.is_unavailable() || error == Error::DeadlineExceeded => {
                batch.iter_mut().for_each(|step| step.status = Status::Unknown);
                return Err(Failure::error(format!("{error}: run it again to write the rest")));
            }
            Err(error) if error.is("mvcc: database space exceeded") => {
                return Err(Failure::error(format!(
                    "{error}. {}. Then disarm the alarm, and run this again to write the rest",
                    advice.await
                )));
            }
            Err(error) => return Err(error.into()),
        };
        if batch.len() == 1 || matches!(status, Status::Written(_)) {
            batch.iter_mut().for_each(|step| step.status = status);
            bar.inc(batch.len() as u64);
        } else {
            let (first, second) = batch.split_at_mut(batch.len() / 2);
            pending.extend([second, first]);
        }
    }
    Ok(())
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
