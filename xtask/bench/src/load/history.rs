//! Writes a history, and checks what a watcher that resumes in it receives.

use std::net::SocketAddr;
use std::ops::Range;

use anyhow::{Context, Result, ensure};
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tonic::Streaming;

use crate::client::kv_requests;
use crate::client::load_connection::LoadConnection;
use crate::client::protobuf_fields::{bytes, number};
use crate::client::request_headers::Method;
use crate::client::tonic_connection::TonicConnection;
use crate::load::keys::{key, value};
use crate::load::watchers::watcher;

const WRITERS: usize = 500;
/// The keys that nobody watches.
const BUSY_KEYS: Range<u64> = (1 << 40)..(1 << 40) + 1000;

pub(crate) struct History {
    first_revision: i64,
    /// The key's number and the revision of each put to a watched key, sorted.
    watched: Vec<(u64, i64)>,
}

impl History {
    /// Puts the keys with the numbers in `watched` twice: before and after `between` revisions of
    /// other keys. So a watcher that has its last event has passed all of those.
    pub(crate) async fn write(
        address: SocketAddr,
        watched: impl Iterator<Item = u64> + Clone,
        between: u64,
        value_bytes: usize,
    ) -> Result<History> {
        let connection = LoadConnection::open(address).await?;
        let mut random = SmallRng::seed_from_u64(between);
        let mut put_all = async |numbers: Vec<u64>| {
            let puts = stream::iter(numbers)
                .map(|number| put(&connection, number, value(&mut random, value_bytes)));
            puts.buffer_unordered(WRITERS).try_collect::<Vec<_>>().await
        };
        let mut puts = put_all(watched.clone().collect()).await?;
        put_all(BUSY_KEYS.cycle().take(between as usize).collect()).await?;
        puts.extend(put_all(watched.collect()).await?);
        puts.sort_unstable();
        let first_revision = puts.iter().map(|(_, revision)| *revision).min();
        Ok(History { first_revision: first_revision.context("no key is watched")?, watched: puts })
    }

    /// Watches `keys` from the first revision, until exactly their events have come, in order.
    pub(crate) async fn resume(
        &self,
        connection: &TonicConnection,
        keys: Range<u64>,
    ) -> Result<Streaming<WatchResponse>> {
        let position = |bound| self.watched.partition_point(|(number, _)| *number < bound);
        let mut expected = self.watched[position(keys.start)..position(keys.end)].to_vec();
        expected.sort_unstable_by_key(|(_, revision)| -revision);
        let range = watcher(&key(keys.start), &key(keys.end));
        let create = WatchCreateRequest { start_revision: self.first_revision, ..range };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut client = WatchClient::with_origin(connection.clone(), connection.origin())
            .max_decoding_message_size(usize::MAX);
        let requests = stream::iter([request]).chain(stream::pending());
        let mut responses = client.watch(requests).await?.into_inner();
        while !expected.is_empty() {
            let response = responses.message().await?.context("the watch has ended")?;
            ensure!(!response.canceled, "the watch was canceled: {}", response.cancel_reason);
            for event in response.events {
                let pair = event.kv.context("an event has no key")?;
                let got = (pair.key, pair.mod_revision);
                let wanted = expected.pop().map(|(number, revision)| (key(number), revision));
                ensure!(wanted.as_ref() == Some(&got), "got the event {got:?}, not {wanted:?}");
            }
        }
        Ok(responses)
    }
}

async fn put(connection: &LoadConnection, index: u64, value: bytes::Bytes) -> Result<(u64, i64)> {
    let response = connection.unary(Method::Put, &kv_requests::put(key(index), value)).await?;
    // PutResponse: header 1. ResponseHeader: revision 3.
    Ok((index, number(bytes(response.message(), 1)?, 3)? as i64))
}
