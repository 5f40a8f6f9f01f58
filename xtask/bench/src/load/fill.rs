//! Fills a store with keys, as quickly as a server takes them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use indicatif::ProgressBar;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::task::JoinSet;

use crate::client::kv_requests;
use crate::client::tonic_connection::TonicConnection;
use crate::load::keys::{Order, key, value};

const TXN_PUTS: u64 = kv_requests::TXN_PUTS as u64;
/// The number of concurrent transactions.
const CLIENTS: usize = 8;

/// Puts the keys with the numbers below `count` once, each with a value of `value_bytes`.
pub(crate) async fn fill(
    addresses: &[SocketAddr],
    count: u64,
    order: Order,
    value_bytes: usize,
    progress: &ProgressBar,
) -> Result<()> {
    let mut numbers = Vec::from_iter(0..count);
    if order == Order::Random {
        numbers.shuffle(&mut SmallRng::seed_from_u64(count));
    }
    let numbers = Arc::new(numbers);
    let next = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    progress.set_length(count);
    progress.set_position(0);
    for connection in TonicConnection::open_many(addresses, CLIENTS).await? {
        let (next, progress) = (next.clone(), progress.clone());
        let numbers = numbers.clone();
        clients.spawn(async move {
            loop {
                let first = next.fetch_add(TXN_PUTS, Ordering::Relaxed);
                if first >= count {
                    return anyhow::Ok(());
                }
                let mut random = SmallRng::seed_from_u64(first);
                let batch = &numbers[first as usize..count.min(first + TXN_PUTS) as usize];
                let pairs =
                    batch.iter().map(|&number| (key(number), value(&mut random, value_bytes)));
                kv_requests::kv(&connection).txn(kv_requests::puts(pairs)).await?;
                progress.inc(batch.len() as u64);
            }
        });
    }
    while let Some(client) = clients.join_next().await {
        client??;
    }
    Ok(())
}
