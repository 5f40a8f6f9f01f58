//! The size and the quota that Status reports to a user with a keyspace.

use etcd_apply::Views;
use etcd_budget::Client;
use etcd_mvcc::{KeyRange, Mvcc};
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::StatusResponse;

use crate::Error;

/// Each further attempt needs another compaction to overtake the count.
const MAX_ATTEMPTS: usize = 16;
/// etcd's etcdctl divides by the size, which is never zero on etcd.
const MIN_BYTES: i64 = 1;

/// Replaces the sizes of the store by the live bytes of a keyspace, as `max-bytes` counts them. That limit replaces the
/// store's quota.
pub(super) async fn replace_sizes(
    views: &Views,
    client: &Client,
    prefix: &str,
    status: &mut StatusResponse,
) -> Result<(), Error> {
    let bytes = if let Some((limit, used)) = views.tenants().account_of(prefix.as_bytes()) {
        if limit.max_bytes > 0 {
            status.db_size_quota = limit.max_bytes;
        }
        used.bytes
    } else {
        let mvcc = views.mvcc.clone();
        let namespace = Namespace::new(prefix);
        let counted = views.budget().read_large(client, move || live_bytes(&mvcc, &namespace));
        counted.await.ok_or(Error::Stopped)??
    };
    status.db_size = bytes.max(MIN_BYTES);
    status.db_size_in_use = status.db_size;
    Ok(())
}

/// Walks the keys in the index.
fn live_bytes(mvcc: &Mvcc, namespace: &Namespace) -> Result<i64, etcd_mvcc::Error> {
    let range = KeyRange::new(namespace.prefix().clone(), namespace.end().clone());
    let mut attempts_left = MAX_ATTEMPTS;
    loop {
        attempts_left -= 1;
        match mvcc.reader().measure(range.clone()) {
            Err(etcd_mvcc::Error::Compacted) if attempts_left > 0 => {}
            measured => return Ok(i64::try_from(measured?.bytes).unwrap_or(i64::MAX)),
        }
    }
}
