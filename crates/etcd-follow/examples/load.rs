//! Fills an etcd with keys, or overwrites keys at a steady rate and then switches to another etcd.
//!
//! `load URL KEYS VALUE_BYTES [PUTS_PER_SECOND SECONDS NEW_URL]`

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// The keys per txn, which is etcd's default limit.
const TXN_KEYS: usize = 128;
const MAX_IN_FLIGHT: usize = 64;
/// The distance between two keys that are overwritten in turn.
const STRIDE: usize = 7919;
/// The interval between batches of puts.
const TICK: Duration = Duration::from_millis(10);
/// The interval between attempts to reach the new etcd.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);
const MAX_ATTEMPTS: usize = 12_000;

/// The number of keys and the size of their values.
#[derive(Clone, Copy)]
struct Keys {
    count: usize,
    value_bytes: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let [url, count, value_bytes, rest @ ..] = &args[..] else {
        bail!("usage: load URL KEYS VALUE_BYTES [PUTS_PER_SECOND SECONDS NEW_URL]");
    };
    let keys = Keys { count: count.parse()?, value_bytes: value_bytes.parse()? };
    let old = KvClient::new(Endpoint::from_shared((*url).to_owned())?.connect().await?);
    match rest {
        [] => keys.fill(&old).await,
        [rate, seconds, new] => {
            let last = keys.put_steadily(&old, rate.parse()?, seconds.parse()?).await?;
            let stopped = Instant::now();
            let new = Endpoint::from_shared((*new).to_owned())?;
            let first = keys.put_at(&new).await?;
            let pause = stopped.elapsed();
            let report = format!("old: revision {last}; new: revision {first} after {pause:.2?}");
            #[expect(clippy::print_stdout, reason = "the result is for a person")]
            {
                println!("{report}");
            }
            Ok(())
        }
        _ => bail!("PUTS_PER_SECOND, SECONDS and NEW_URL belong together"),
    }
}

impl Keys {
    fn put(self, number: usize) -> PutRequest {
        let value = vec![b"0123456789"[number % 10]; self.value_bytes].into();
        PutRequest { key: format!("/registry/{number:012}").into(), value, ..PutRequest::default() }
    }

    async fn fill(self, client: &KvClient<Channel>) -> Result<()> {
        let mut requests = JoinSet::new();
        for first in (0..self.count).step_by(TXN_KEYS) {
            let puts = (first..self.count.min(first + TXN_KEYS)).map(|number| self.put(number));
            let puts = puts.map(|put| RequestOp { request: Some(Request::RequestPut(put)) });
            let txn = TxnRequest { success: puts.collect(), ..TxnRequest::default() };
            let mut client = client.clone();
            requests.spawn(async move { client.txn(txn).await.map(drop) });
            if requests.len() >= MAX_IN_FLIGHT {
                requests.join_next().await.context("there are requests")???;
            }
        }
        while let Some(done) = requests.join_next().await {
            done??;
        }
        Ok(())
    }

    /// Returns the last acknowledged revision.
    async fn put_steadily(
        self,
        client: &KvClient<Channel>,
        rate: usize,
        seconds: usize,
    ) -> Result<i64> {
        let mut requests: JoinSet<Result<i64, Status>> = JoinSet::new();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
        let ticks_per_second = 100;
        let per_tick = rate / ticks_per_second;
        let mut last = 0;
        for tick in 0..seconds * ticks_per_second {
            ticks.tick().await;
            for number in 0..per_tick {
                let put = self.put((tick * per_tick + number) * STRIDE % self.count);
                let mut client = client.clone();
                requests.spawn(async move {
                    let response = client.put(put).await?.into_inner();
                    Ok(response.header.unwrap_or_default().revision)
                });
            }
            while let Some(done) = requests.try_join_next() {
                last = last.max(done??);
            }
        }
        while let Some(done) = requests.join_next().await {
            last = last.max(done??);
        }
        Ok(last)
    }

    /// Retries a put until it succeeds, and returns its revision.
    async fn put_at(self, new: &Endpoint) -> Result<i64> {
        for _ in 0..MAX_ATTEMPTS {
            if let Ok(channel) = new.connect().await
                && let Ok(response) = KvClient::new(channel).put(self.put(0)).await
            {
                return Ok(response.into_inner().header.unwrap_or_default().revision);
            }
            sleep(RETRY_INTERVAL).await;
        }
        bail!("{}: no put succeeded", new.uri())
    }
}
