//! Refuses writes whose outcome depends on a damaged value, before they enter the log.
//!
//! A member cannot apply such a write. With peers it then recovers from them, but a lone member would
//! fail at every start.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_grpc::deadline::Deadline;
use etcd_mvcc::KeyRange;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_proto::etcdserverpb::compare::CompareTarget;
use etcd_proto::etcdserverpb::request_op::Request;

use crate::Error;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;

/// Reads the values that a write depends on.
pub(super) async fn check_needed_values(
    authorizer: &Authorizer,
    caller: &Caller,
    request: &Deep<TxnRequest>,
    deadline: &Deadline,
) -> Result<(), Error> {
    let views = &authorizer.views;
    let needed = request.visit(|txn| of_txn(views, txn));
    let check = |views: &Views, user: &Identity| request.visit(|txn| views.check_txn(user, txn));
    // A caller without the permission gets its error from the proposal.
    if needed.is_empty() || Box::pin(authorizer.permit(caller, *deadline, check)).await.is_err() {
        return Ok(());
    }
    read_values(views, needed).await
}

/// The keys and range ends of the values that a txn compares or keeps, if the quorum needs every voter.
fn of_txn(views: &Views, txn: &TxnRequest) -> Vec<(Bytes, Bytes)> {
    let mut needed = Vec::new();
    collect(txn, &mut needed);
    if !needed.is_empty() && !needs_every_voter(views) {
        needed.clear();
    }
    needed
}

fn needs_every_voter(views: &Views) -> bool {
    views.cluster().members.voters().count() < 3
}

fn collect(txn: &TxnRequest, needed: &mut Vec<(Bytes, Bytes)>) {
    let compares = txn.compare.iter().filter(|it| it.target == CompareTarget::Value as i32);
    needed.extend(compares.map(|it| (it.key.clone(), it.range_end.clone())));
    for operation in txn.success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) if put.ignore_value => {
                needed.push((put.key.clone(), Bytes::new()))
            }
            Some(Request::RequestTxn(nested)) => collect(nested, needed),
            _ => {}
        }
    }
}

/// Reads the values, and fails only for damage.
async fn read_values(views: &Views, mut needed: Vec<(Bytes, Bytes)>) -> Result<(), Error> {
    needed.sort_unstable();
    needed.dedup();
    let (is_short, mvcc) =
        (matches!(&needed[..], [(_, end)] if end.is_empty()), views.mvcc.clone());
    let read = move || {
        let reader = mvcc.reader();
        let mut states = needed.into_iter().flat_map(|it| reader.states(KeyRange::new(it.0, it.1)));
        match states.try_for_each(|state| reader.record(&state?).map(drop)) {
            Err(error @ etcd_mvcc::Error::Storage(_)) => Err(error.into()),
            _ => Ok(()),
        }
    };
    if is_short {
        read()
    } else {
        tokio::task::spawn_blocking(read).await.map_err(|_| Error::Stopped)?
    }
}
