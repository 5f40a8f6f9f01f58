//! Finds the keys in which members differ.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use etcd_client_core::Client;
use etcd_client_core::method::RANGE_IN_DISPUTE;
use etcd_console::Result;
use etcd_proto::etcdserverpb::{Member, RangeRequest, RangeResponse};
use etcd_proto::mvccpb::KeyValue;
use futures_util::future::try_join_all;

/// The search ends with so many keys.
const MAX_DIFFERENCES: usize = 20;
const PAGE_KEYS: i64 = 256;
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// What each member has of one key.
pub(super) type Versions = Vec<Option<KeyValue>>;

#[derive(Default)]
pub(super) struct KeyDifferences {
    /// The members that were compared, in the order of [`Versions`].
    pub(super) names: Vec<String>,
    pub(super) keys: BTreeMap<Bytes, Versions>,
    /// Why not all keys were compared.
    pub(super) error: Option<String>,
}

impl KeyDifferences {
    /// Reads the current keys of these members. Revisions cannot be compared: after a missing write all are shifted.
    pub(super) async fn find(client: &Client, members: Vec<(String, &Member)>) -> KeyDifferences {
        let (names, records): (_, Vec<_>) = members.into_iter().unzip();
        let mut found = KeyDifferences { names, ..KeyDifferences::default() };
        found.error = match tokio::time::timeout(TIME_LIMIT, found.search(client, &records)).await {
            _ if records.len() < 2 => Some("too few members answer".to_owned()),
            Ok(Ok(true)) => None,
            Ok(Ok(false)) => Some(format!("the search ends after {MAX_DIFFERENCES} keys")),
            Ok(Err(failure)) => Some(failure.message),
            Err(_) => Some(format!("the search ends after {TIME_LIMIT:?}")),
        };
        found
    }

    /// Returns whether it has reached the last key.
    async fn search(&mut self, client: &Client, members: &[&Member]) -> Result<bool> {
        let clients = members.iter().map(|member| client.at(&member.client_urls));
        let clients = clients.collect::<Result<Vec<_>>>()?;
        let mut start = Bytes::from_static(b"\0");
        loop {
            let pages = read(&clients, &start, Bytes::from_static(b"\0")).await?;
            // All members have returned their keys up to here.
            let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.kvs.last());
            let end = ends.map(|kv| kv.key.clone()).min();
            for (key, versions) in by_key(pages) {
                if end.as_ref().is_some_and(|end| key > end) || are_same(&versions) {
                    continue;
                }
                // A key that a client is writing differs only for a moment.
                let again = by_key(read(&clients, &key, Bytes::new()).await?).remove(&key);
                if again.as_ref() == Some(&versions) {
                    self.keys.insert(key, versions);
                }
                if self.keys.len() == MAX_DIFFERENCES {
                    return Ok(false);
                }
            }
            let Some(end) = end else { return Ok(true) };
            start = [&end[..], b"\0"].concat().into();
        }
    }
}

/// What counts of a key: its value and its lease.
pub(super) fn content(version: Option<&KeyValue>) -> Option<(&Bytes, i64)> {
    version.map(|kv| (&kv.value, kv.lease))
}

fn are_same(versions: &Versions) -> bool {
    versions.iter().all(|it| content(it.as_ref()) == content(versions[0].as_ref()))
}

async fn read(clients: &[Client], key: &Bytes, range_end: Bytes) -> Result<Vec<RangeResponse>> {
    let request = RangeRequest {
        key: key.clone(),
        range_end,
        limit: PAGE_KEYS,
        serializable: true,
        ..RangeRequest::default()
    };
    let read =
        async |client: &Client| client.timed().call_method(RANGE_IN_DISPUTE, request.clone()).await;
    Ok(try_join_all(clients.iter().map(read)).await?)
}

fn by_key(pages: Vec<RangeResponse>) -> BTreeMap<Bytes, Versions> {
    let (members, mut keys) = (pages.len(), BTreeMap::new());
    for (member, page) in pages.into_iter().enumerate() {
        for kv in page.kvs {
            let versions = keys.entry(kv.key.clone()).or_insert_with(|| vec![None; members]);
            versions[member] = Some(kv);
        }
    }
    keys
}
