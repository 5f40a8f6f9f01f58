//! Compares the keys of the members. Members of etcd, or of different releases, do not compare them by themselves.

use etcd_cli::printable;
use etcd_client_core::Client;
use etcd_proto::etcdserverpb::{HashKvRequest, Member, StatusResponse};
use futures_util::future::join_all;

/// The hash reads all data, which would burden a larger member.
const MAX_BYTES: i64 = 1 << 30;

/// The name and the hash of each of these members, at one revision. `None` unless all can be compared.
pub(super) async fn take(
    client: &Client,
    members: &[(&Member, &StatusResponse)],
) -> Option<Vec<(String, u32)>> {
    if members.len() < 2 {
        return Some(Vec::new());
    } else if members.iter().any(|(_, status)| status.db_size_in_use > MAX_BYTES) {
        return None;
    }
    let revision = members.iter().filter_map(|(_, status)| Some(status.header?.revision)).min()?;
    let hashes = members.iter().map(async |(member, _)| {
        let client = client.at(&member.client_urls).ok()?;
        let response = client.timed().call(HashKvRequest { revision }).await.ok()?;
        let (name, is_own) = (printable(&member.name), response.header?.member_id == member.id);
        is_own.then_some(((name, response.hash), response.compact_revision))
    });
    let (hashes, compacted): (_, Vec<_>) =
        join_all(hashes).await.into_iter().collect::<Option<_>>()?;
    compacted.iter().all(|it| *it == compacted[0]).then_some(hashes)
}
