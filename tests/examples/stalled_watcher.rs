//! Measures how much a stalled watcher slows down other clients. Puts run at full speed under many
//! watch streams, first with all streams reading, then with one that never reads.
//!
//! `cargo run -p etcd-tests --example stalled_watcher -- --streams 1000 --seconds 10`

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use etcd_tests::Member;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

/// The size of each connection pool: one for the streams and one for the writers.
const CONNECTIONS: usize = 8;

/// Measures the cost of one stalled watcher among many that read.
#[derive(Parser)]
struct Arguments {
    /// The number of watch streams; each receives every put.
    #[arg(long, default_value_t = 1000)]
    streams: usize,
    /// Additional watchers on keys that never change, each on its own stream.
    #[arg(long, default_value_t = 0)]
    idle: usize,
    /// The number of clients that put sequentially.
    #[arg(long, default_value_t = 32)]
    writers: usize,
    /// Bytes of each value.
    #[arg(long, default_value_t = 256)]
    value: usize,
    /// Length of each measurement.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

struct Measurement {
    puts: f64,
    deliveries: f64,
    resident_before: u64,
    resident_after: u64,
}

#[expect(clippy::print_stdout, reason = "it is a program for people")]
fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Runtime::new()?;
    println!("              puts/s  deliveries/s  resident before  after");
    for (name, stalled) in [("all read     ", 0), ("one stalled  ", 1)] {
        // The server dies with the thread that starts it, so do not start it on a runtime thread.
        let home = tempfile::tempdir()?;
        let mut member = Member::standalone(home.path());
        member.start();
        member.wait_until_ready();
        let Measurement { puts, deliveries, resident_before, resident_after } =
            runtime.block_on(measure(&arguments, &member, stalled))?;
        println!(
            "{name} {puts:>6.0} {deliveries:>13.0} {resident_before:>12} MiB {resident_after:>6} MiB"
        );
    }
    Ok(())
}

async fn measure(arguments: &Arguments, member: &Member, stalled: usize) -> Result<Measurement> {
    let connections = connect(&member.client_url, CONNECTIONS).await?;
    let writers = connect(&member.client_url, CONNECTIONS).await?;
    let events = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    // The stalled client gets its own connection, so that it cannot block other streams.
    let dedicated = connect(&member.client_url, 1).await?;
    let mut unread = Vec::new();
    for _ in 0..stalled {
        unread.push(watch(&dedicated[0], b"load/", b"load0").await?);
    }
    for idle in 0..arguments.idle {
        let key = format!("idle/{idle}");
        unread.push(watch(&connections[idle % CONNECTIONS], key.as_bytes(), b"").await?);
    }
    for number in stalled..arguments.streams {
        let stream = watch(&connections[number % CONNECTIONS], b"load/", b"load0").await?;
        tasks.spawn(read(stream, Arc::clone(&events)));
    }
    let resident_before = resident_mib(member)?;
    let puts = Arc::new(AtomicU64::new(0));
    for writer in 0..arguments.writers {
        let client = KvClient::new(writers[writer % CONNECTIONS].clone());
        tasks.spawn(write(client, writer, arguments.value, Arc::clone(&puts)));
    }
    // Let the load warm up before measuring.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = (puts.load(Ordering::Relaxed), events.load(Ordering::Relaxed));
    let begin = Instant::now();
    tokio::time::sleep(Duration::from_secs(arguments.seconds)).await;
    let seconds = begin.elapsed().as_secs_f64();
    let after = (puts.load(Ordering::Relaxed), events.load(Ordering::Relaxed));
    if let Some(ended) = tasks.try_join_next() {
        member.process().show_log();
        return Err(ended?.into());
    }
    let resident_after = resident_mib(member)?;
    tasks.shutdown().await;
    drop(unread);
    Ok(Measurement {
        puts: (after.0 - before.0) as f64 / seconds,
        deliveries: (after.1 - before.1) as f64 / seconds,
        resident_before,
        resident_after,
    })
}

async fn connect(url: &str, count: usize) -> Result<Vec<Channel>> {
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(Endpoint::from_shared(url.to_owned())?.connect().await?);
    }
    Ok(connections)
}

/// Opens a stream with one watcher, and waits until the watcher is created.
async fn watch(channel: &Channel, key: &[u8], end: &[u8]) -> Result<Streaming<WatchResponse>> {
    let create = WatchCreateRequest {
        key: key.to_vec().into(),
        range_end: end.to_vec().into(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut responses = client.watch(tokio_stream::once(request)).await?.into_inner();
    let created = responses.message().await?.context("the stream has ended")?;
    ensure!(created.created, "the first response must confirm the watcher");
    Ok(responses)
}

/// Counts events until the stream ends, and returns its status.
async fn read(mut responses: Streaming<WatchResponse>, events: Arc<AtomicU64>) -> Status {
    loop {
        match responses.message().await {
            Ok(Some(response)) => {
                events.fetch_add(response.events.len() as u64, Ordering::Relaxed);
            }
            Ok(None) => return Status::ok("the stream has ended"),
            Err(status) => return status,
        }
    }
}

/// Puts until a put fails, and returns the error.
async fn write(
    mut client: KvClient<Channel>,
    writer: usize,
    bytes: usize,
    puts: Arc<AtomicU64>,
) -> Status {
    let value = bytes::Bytes::from(vec![b'v'; bytes]);
    let mut number = 0_u64;
    loop {
        let key = format!("load/{writer}/{}", number % 1000).into();
        let put = PutRequest { key, value: value.clone(), ..PutRequest::default() };
        if let Err(status) = client.put(put).await {
            return status;
        }
        number += 1;
        puts.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the server's resident memory in MiB.
fn resident_mib(member: &Member) -> Result<u64> {
    let id = member.process().id();
    let status = std::fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()).context("no VmRSS")?;
    Ok(kib.parse::<u64>()? >> 10)
}
