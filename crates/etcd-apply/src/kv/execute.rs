//! Executes commands on keys.

use etcd_mvcc::{KeyRange, LeaseChange, Previous, PutArgs, RangeQuery};
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeResponse,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};

use crate::Error;
use crate::kv::leased_txn::LeasedTxn;
use crate::kv::plan::{Plan, Step, check_lease};
use crate::kv::range;
use crate::kv::result_pages::Selections;

/// Whether the response of a command is needed. If no caller on this member waits for it, data that
/// only the response needs are not read. The changes are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseUse {
    Needed,
    Skipped,
}

impl ResponseUse {
    /// Whether to read the previous key-values for a request with this `prev_kv`.
    fn previous(self, prev_kv: bool) -> Previous {
        if prev_kv && self == ResponseUse::Needed { Previous::Wanted } else { Previous::Ignored }
    }

    /// Whether the previous key-values were requested but are not read. They still count in the metrics,
    /// as in etcd every member reads them.
    fn skips_previous(self, prev_kv: bool) -> bool {
        prev_kv && self == ResponseUse::Skipped
    }
}

/// Executes a put that is not part of a transaction.
pub(crate) fn put(
    txn: &mut LeasedTxn<'_>,
    request: &PutRequest,
    response_use: ResponseUse,
) -> Result<PutResponse, Error> {
    check_lease(request, &|id| txn.has_lease(id))?;
    txn.check_quotas(&[request])?;
    put_checked(txn, request, response_use)
}

fn put_checked(
    txn: &mut LeasedTxn<'_>,
    request: &PutRequest,
    response_use: ResponseUse,
) -> Result<PutResponse, Error> {
    let lease = match request.ignore_lease {
        true => LeaseChange::Keep,
        false => LeaseChange::Set(request.lease),
    };
    let is_read = request.ignore_lease || request.ignore_value;
    if response_use.skips_previous(request.prev_kv) && !is_read {
        txn.count_range();
    }
    let outcome = txn.put(PutArgs {
        key: &request.key,
        value: (!request.ignore_value).then_some(&request.value[..]),
        lease,
        previous: response_use.previous(request.prev_kv),
    })?;
    let prev_kv = outcome.previous.map(range::key_value).transpose()?;
    Ok(PutResponse { header: range::header(txn.revision()), prev_kv })
}

/// Executes a delete. `selections` collects the key-values that the response skips.
pub(crate) fn delete_range(
    txn: &mut LeasedTxn<'_>,
    request: &DeleteRangeRequest,
    response_use: ResponseUse,
    selections: Option<&mut Selections>,
) -> Result<DeleteRangeResponse, Error> {
    if let Some(selections) = selections {
        select(txn, &Step::DeleteRange(request), selections)?;
    }
    if response_use.skips_previous(request.prev_kv) {
        txn.count_range();
    }
    let keys = KeyRange::new(request.key.clone(), request.range_end.clone());
    let outcome = txn.delete_range(keys, response_use.previous(request.prev_kv))?;
    let prev_kvs = outcome.previous.into_iter().map(range::key_value);
    Ok(DeleteRangeResponse {
        header: range::header(txn.revision()),
        deleted: outcome.deleted,
        prev_kvs: prev_kvs.collect::<Result<_, _>>()?,
    })
}

/// Executes a transaction: evaluates its comparisons and checks on the state before it, then executes
/// its operations in order. `selections` collects the key-values that the response skips.
pub(crate) fn txn(
    txn: &mut LeasedTxn<'_>,
    request: &TxnRequest,
    response_use: ResponseUse,
    selections: Option<&mut Selections>,
) -> Result<TxnResponse, Error> {
    let plan = {
        let reader = txn.reader();
        let plan = Plan::of(&reader, request)?;
        plan.check(&reader, &|id| txn.has_lease(id), txn.bounds())?;
        if !txn.quotas.accounts.is_empty() {
            let mut puts = Vec::new();
            plan.collect_puts(&mut puts);
            txn.check_quotas(&puts)?;
        }
        plan
    };
    txn.count_reads(plan.reads());
    let response = run(txn, &plan, response_use, selections)?;
    Ok(TxnResponse { header: range::header(txn.revision()), ..response })
}

/// Executes the operations of a plan. The response has an empty header, as etcd's nested transactions
/// have.
fn run(
    txn: &mut LeasedTxn<'_>,
    plan: &Plan<'_>,
    response_use: ResponseUse,
    mut selections: Option<&mut Selections>,
) -> Result<TxnResponse, Error> {
    let mut responses = Vec::with_capacity(plan.steps.len());
    for step in &plan.steps {
        if let Some(selections) = &mut selections {
            select(txn, step, selections)?;
        }
        let response = match step {
            Step::Range(_) if selections.is_some() => {
                txn.count_range();
                Response::ResponseRange(RangeResponse::default())
            }
            Step::Range(_) if response_use == ResponseUse::Skipped => continue,
            Step::Range(request) => {
                let result = txn.range(&range::query(request))?;
                Response::ResponseRange(range::response(result)?)
            }
            Step::Put(request) => Response::ResponsePut(put_checked(txn, request, response_use)?),
            Step::DeleteRange(request) => {
                Response::ResponseDeleteRange(delete_range(txn, request, response_use, None)?)
            }
            Step::Txn(plan) => {
                Response::ResponseTxn(run(txn, plan, response_use, selections.as_deref_mut())?)
            }
        };
        responses.push(ResponseOp { response: Some(response) });
    }
    let header = Some(ResponseHeader::default());
    Ok(TxnResponse { header, succeeded: plan.succeeded, responses })
}

/// Finds the key-values that an operation returns, before it is executed.
fn select(txn: &LeasedTxn<'_>, step: &Step<'_>, selections: &mut Selections) -> Result<(), Error> {
    let query = match step {
        Step::Range(request) => Some(range::query(request)),
        Step::Put(put) => {
            put.prev_kv.then(|| RangeQuery { key: put.key.clone(), ..RangeQuery::default() })
        }
        Step::DeleteRange(delete) => delete.prev_kv.then(|| RangeQuery {
            key: delete.key.clone(),
            range_end: delete.range_end.clone(),
            ..RangeQuery::default()
        }),
        Step::Txn(_) => return Ok(()),
    };
    selections.push(query.map(|query| txn.reader().selection(&query).map(Box::new)).transpose()?);
    Ok(())
}
