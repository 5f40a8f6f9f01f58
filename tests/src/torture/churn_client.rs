//! A client whose keys are written a few times, deleted, and never used again, like the pods of Kubernetes.
//!
//! It gives compactions much to remove. A record that one wrongly keeps is hidden by no later write of its key. Its large
//! values fill files, caches and the queues of watchers.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use rand::rngs::StdRng;
use rand::seq::index;
use rand::{Rng as _, RngExt};

use super::history::SharedHistory;
use super::pace::log_uniform;
use super::proxy::{Proxy, answer, next_member};

/// The prefix of its keys.
pub(super) const PREFIX: &str = "churn/";
/// It writes this many keys, beginning with the oldest that it has not deleted.
const WINDOW: usize = 24;
const MAX_KEYS_AT_ONCE: u64 = 12;
const LARGE_BYTES: usize = 64 << 10;
const SMALL_BYTES: usize = 16;
/// One in this many txns has a large value.
const LARGE_RARITY: u32 = 4;
const PAUSE: Duration = Duration::from_millis(60);

/// Runs until it is cancelled. The event log tells what took effect, so it ignores the responses.
pub(super) async fn run(members: Vec<Proxy>, mut random: StdRng, history: SharedHistory) {
    // Values are parts of it, so they cost no time to make, and cannot be compressed.
    let mut noise = vec![0; 2 * LARGE_BYTES];
    random.fill_bytes(&mut noise);
    let noise = Bytes::from(noise);
    let mut oldest = 0;
    let mut proxy = &members[0];
    loop {
        let count = log_uniform(&mut random, 1..=MAX_KEYS_AT_ONCE) as usize;
        let called = if random.random_ratio(1, 3) {
            oldest += count;
            let request = pb::DeleteRangeRequest {
                key: PREFIX.into(),
                range_end: key(oldest),
                ..Default::default()
            };
            answer(proxy.kv().delete_range(request)).await.map(drop)
        } else {
            answer(proxy.kv().txn(draw_puts(oldest, count, &noise, &mut random))).await.map(drop)
        };
        proxy = next_member(proxy, &members, &called, &mut random);
        history.pace.pause(PAUSE).await;
    }
}

fn draw_puts(oldest: usize, count: usize, noise: &Bytes, random: &mut StdRng) -> pb::TxnRequest {
    let mut length = if random.random_ratio(1, LARGE_RARITY) { LARGE_BYTES } else { SMALL_BYTES };
    let mut success = Vec::new();
    for offset in index::sample(random, WINDOW, count) {
        let start = random.random_range(..LARGE_BYTES);
        let value = noise.slice(start..start + length);
        let put = pb::PutRequest { key: key(oldest + offset), value, ..Default::default() };
        success.push(pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) });
        length = SMALL_BYTES;
    }
    pb::TxnRequest { success, ..Default::default() }
}

fn key(number: usize) -> Bytes {
    format!("{PREFIX}{number:09}").into()
}
