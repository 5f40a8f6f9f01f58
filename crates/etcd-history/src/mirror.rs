//! The command `make-mirror`.

use std::sync::Once;
use std::time::Duration;

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error};
use etcd_client_core::Client;
use etcd_client_core::config::Config;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::{prefix_request, successor, with_prefix};
use etcd_client_core::method::WATCH;
use etcd_client_core::watcher::Watcher;
use etcd_console::arguments::{conflict, exactly};
use etcd_console::settings::{connect, credentials, tls_files};
use etcd_console::terminal::{print, progress_bar};
use etcd_console::{Command, Result, UTILITY, run};
use etcd_kube::{Encryption, Place, Stored};
use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::pace::{Pace, tenant_limits};
use crate::past::memory::{MAX_BYTES, held_bytes};

const PAGE_KEYS: i64 = 1000;
/// So many of Kubernetes' objects are read at once.
const OBJECTS_IN_FLIGHT: usize = 128;
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The command `make-mirror`, with the flags of etcd's.
pub const MAKE_MIRROR: Command = Command {
    name: "make-mirror",
    synopsis: "make-mirror [options] <destination> [flags]",
    about: "Makes a mirror at the destination etcd cluster",
    group: UTILITY,
    action: run!(make_mirror),
    flags: MAKE_MIRROR_FLAGS,
    ..Command::EMPTY
};

const MAKE_MIRROR_FLAGS: &[Flag] = &[
    Flag::new(
        "dest-cacert",
        Kind::Text,
        "",
        "Verify certificates of TLS enabled secure servers using this CA bundle",
    ),
    Flag::new(
        "dest-cert",
        Kind::Text,
        "",
        "Identify secure client using this TLS certificate file for the destination cluster",
    ),
    Flag::new(
        "dest-insecure-transport",
        Kind::Bool,
        "true",
        "Disable transport security for client connections",
    ),
    Flag::new("dest-key", Kind::Text, "", "Identify secure client using this TLS key file"),
    Flag::new(
        "dest-password",
        Kind::Text,
        "",
        "Destination password for authentication (if this option is used, --user option \
         shouldn't include password)",
    ),
    Flag::new(
        "dest-prefix",
        Kind::Text,
        "",
        "destination prefix to mirror a prefix to a different prefix in the destination cluster",
    ),
    Flag::new(
        "dest-user",
        Kind::Text,
        "",
        "Destination username[:password] for authentication (prompt if password is not supplied)",
    ),
    Flag::new(
        "max-txn-ops",
        Kind::Uint,
        "128",
        "Maximum number of operations permitted in a transaction during syncing updates.",
    ),
    Flag::new(
        "no-dest-prefix",
        Kind::Bool,
        "false",
        "mirror key-values to the root of the destination cluster",
    ),
    Flag::new("prefix", Kind::Text, "", "Key-value prefix to mirror"),
    Flag::new("rev", Kind::Int, "0", "Specify the kv revision to start to mirror"),
];

struct Mirror {
    source: Client,
    destination: Client,
    prefix: String,
    destination_prefix: String,
    max_txn_ops: usize,
    /// The bar's position is the number of keys that were written or deleted.
    progress: ProgressBar,
}

/// What was read and is not written yet.
struct Queue<'m, T> {
    /// Has a permit for each byte that the queues may still take.
    memory: &'m Semaphore,
    sender: UnboundedSender<(T, SemaphorePermit<'m>)>,
}

async fn make_mirror(args: &ParsedArgs) -> Result {
    let [endpoint] = exactly(args, "make-mirror takes one destination argument")?;
    let credentials = credentials(args, "dest-", "Destination Password: ")?;
    let (source, _) = connect(args).await?;
    let destination = Client::connect(Config {
        tls: tls_files(args, "dest-"),
        credentials,
        ..source.config.only(&endpoint)
    })
    .await?
    .patient();
    let (prefix, revision) = (args.text("prefix"), args.int("rev"));
    let destination_prefix =
        match (args.text("dest-prefix").as_str(), args.is_true("no-dest-prefix")) {
            ("", false) => prefix.clone(),
            (given @ "", true) | (given, false) => given.to_owned(),
            (_, true) => return Err(conflict("dest-prefix", "no-dest-prefix")),
        };
    let max_txn_ops = match args.uint("max-txn-ops") {
        0 => usize::MAX,
        limit => limit as usize,
    };
    let progress = progress_bar(0, "{wide_bar} {pos}/{len} keys, {eta} left");
    let mirror = Mirror { source, destination, prefix, destination_prefix, max_txn_ops, progress };
    tokio::try_join!(mirror.replicate(revision), mirror.report()).map(drop)
}

impl Mirror {
    /// Reads ahead of the writes, since a compaction of the source would end a read that waits for them.
    async fn replicate(&self, revision: i64) -> Result {
        let memory = Semaphore::new(MAX_BYTES);
        let (copied, mut pages) = Queue::new(&memory);
        let (followed, mut changes) = Queue::new(&memory);
        let read = async {
            let start = if revision > 1 {
                drop(copied);
                revision
            } else {
                self.read_keys(copied).await? + 1
            };
            self.read_changes(start, followed).await
        };
        let write = async {
            let pace = self.pace().await;
            while let Some((kvs, _memory)) = pages.recv().await {
                self.copy(kvs, pace).await.map_err(|error| self.explain(&error))?;
            }
            let style = ProgressStyle::with_template("{spinner} following, {pos} keys mirrored")?;
            self.progress.set_style(style);
            self.progress.enable_steady_tick(Duration::from_millis(250));
            while let Some((events, _memory)) = changes.recv().await {
                self.apply(&events, pace).await.map_err(|error| self.explain(&error))?;
            }
            Ok(())
        };
        // What was read before the source has failed is still written.
        let (read, ()) = tokio::try_join!(read.map(Ok::<_, Failure>), write)?;
        read
    }

    async fn pace(&self) -> Pace {
        let written = self.destination_prefix.as_bytes();
        let limits = tenant_limits(&self.destination).await;
        Pace::of(&limits, |prefix| prefix.starts_with(written) || written.starts_with(prefix))
    }

    /// A write that a limit of the destination has refused has had no effect, so the count is exact.
    fn explain(&self, error: &Error) -> Failure {
        if !error.is_prefix_quota() && !error.is_refusal() {
            return Failure::error(error);
        }
        let count = self.progress.position();
        Failure::error(format!(
            "{error}. The mirror is incomplete: {count} keys were written or deleted"
        ))
    }

    /// Reads all keys at one revision, and returns it.
    async fn read_keys(&self, queue: Queue<'_, Vec<KeyValue>>) -> Result<i64> {
        let mut request = prefix_request(self.prefix.as_bytes(), PAGE_KEYS);
        loop {
            let page = self.source.call(request.clone()).await?;
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
                self.progress.set_length(page.count.unsigned_abs());
            }
            let next = page.kvs.last().filter(|_| page.more).map(|last| successor(&last.key));
            queue.push(page.kvs.iter().map(held_bytes).sum(), page.kvs).await?;
            let Some(next) = next else { return Ok(request.revision) };
            request.key = next;
        }
    }

    async fn read_changes(&self, start_revision: i64, queue: Queue<'_, Vec<Event>>) -> Result {
        let (key, range_end) = with_prefix(self.prefix.as_bytes());
        let request = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..pb::WatchCreateRequest::default()
        };
        let mut watcher = Watcher::create(&self.source, WATCH, request).await?;
        loop {
            let events = watcher.changes().await?.events;
            queue.push(events.iter().flat_map(|it| &it.kv).map(held_bytes).sum(), events).await?;
        }
    }

    /// Puts keys in txns. One that the destination refuses for its size is halved, down to a plain put. Each of
    /// Kubernetes' objects gets a revision of its own.
    async fn copy(&self, mut kvs: Vec<KeyValue>, pace: Pace) -> Result<(), Error> {
        let objects = Vec::from_iter(kvs.extract_if(.., |kv| Stored::of(&kv.value).is_some()));
        for objects in pace.batches(&objects, |kv| kv.key.len() + kv.value.len()) {
            let puts = objects.chunks(1).map(|object| self.put_all(object, pace));
            join_all(puts).await.into_iter().try_for_each(|put| put.map(drop))?;
        }
        let mut pending: Vec<_> = kvs.chunks(self.max_txn_ops).rev().collect();
        while let Some(batch) = pending.pop() {
            if !self.put_all(batch, pace).await? {
                let (first, second) = batch.split_at(batch.len() / 2);
                pending.extend([second, first]);
            }
        }
        Ok(())
    }

    /// Returns false if several keys are too large for one txn.
    async fn put_all(&self, kvs: &[KeyValue], pace: Pace) -> Result<bool, Error> {
        if let [kv] = kvs {
            self.destination.call(self.put(kv)).await?;
            self.progress.inc(1);
            return Ok(true);
        }
        let put = |kv| pb::RequestOp { request: Some(Request::RequestPut(self.put(kv))) };
        let txn = pb::TxnRequest { success: kvs.iter().map(put).collect(), ..Default::default() };
        if prost::Message::encoded_len(&txn) > pace.bytes_at_once() {
            return Ok(false);
        }
        match self.destination.call(txn).await {
            Ok(_) => self.progress.inc(kvs.len() as u64),
            Err(error) if error.is_too_large() => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Applies each revision as one transaction, unless it has too many changes or Kubernetes' objects.
    async fn apply(&self, events: &[Event], pace: Pace) -> Result<(), Error> {
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        for events in events.chunk_by(|one, next| revision(one) == revision(next)) {
            let (objects, others) = self.split(events).await;
            for batch in others.chunks(self.max_txn_ops) {
                self.write(batch).await?;
            }
            for objects in pace.batches(&objects, |event| prost::Message::encoded_len(*event)) {
                let writes = objects.chunks(1).map(|object| self.write(object));
                join_all(writes).await.into_iter().collect::<Result<(), Error>>()?;
            }
        }
        Ok(())
    }

    /// The events of a revision that need one of their own, and the others.
    async fn split<'e>(&self, events: &'e [Event]) -> (Vec<&'e Event>, Vec<&'e Event>) {
        let mut objects = Vec::new();
        let mut others = Vec::new();
        if let [only] = events {
            return (objects, vec![only]);
        }
        for events in events.chunks(OBJECTS_IN_FLIGHT) {
            let answers = join_all(events.iter().map(|event| self.is_object(event))).await;
            for (event, is_object) in events.iter().zip(answers) {
                if is_object { objects.push(event) } else { others.push(event) }
            }
        }
        (objects, others)
    }

    /// Whether an event puts or deletes an object of Kubernetes. A deletion has no value, so the destination is asked
    /// if the key looks like an object's.
    async fn is_object(&self, event: &Event) -> bool {
        let Some(kv) = &event.kv else { return false };
        if event.r#type() == EventType::Put {
            return Stored::of(&kv.value).is_some();
        }
        let key = self.rename(&kv.key);
        if Place::guess(&key).is_none() {
            return false;
        }
        let found =
            self.destination.call(pb::RangeRequest { key, ..pb::RangeRequest::default() }).await;
        found.is_ok_and(|found| found.kvs.iter().any(|kv| Stored::of(&kv.value).is_some()))
    }

    async fn write(&self, events: &[&Event]) -> Result<(), Error> {
        let success = events.iter().map(|event| self.operation(event)).collect();
        self.destination.call(pb::TxnRequest { success, ..pb::TxnRequest::default() }).await?;
        self.progress.inc(events.len() as u64);
        Ok(())
    }

    async fn report(&self) -> Result {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let total = self.progress.position();
            self.progress.suspend(|| print(format!("{total}\n")))?;
        }
    }

    fn operation(&self, event: &Event) -> pb::RequestOp {
        let request = event.kv.as_ref().map(|kv| match event.r#type() {
            EventType::Put => Request::RequestPut(self.put(kv)),
            EventType::Delete => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: self.rename(&kv.key),
                ..pb::DeleteRangeRequest::default()
            }),
        });
        pb::RequestOp { request }
    }

    fn put(&self, kv: &KeyValue) -> pb::PutRequest {
        // A mirror under another prefix is also a way to keep a copy, so this is no error.
        static WARNING: Once = Once::new();
        if self.prefix != self.destination_prefix && Encryption::of(&kv.value).is_some() {
            WARNING.call_once(|| {
                print_error(
                    "Kubernetes' encrypted values are bound to their names: kube-apiserver may be unable to \
                     read them under the new prefix.\n",
                );
            });
        }
        pb::PutRequest {
            key: self.rename(&kv.key),
            value: kv.value.clone(),
            ..pb::PutRequest::default()
        }
    }

    fn rename(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(self.prefix.as_bytes()).unwrap_or(key);
        [self.destination_prefix.as_bytes(), rest].concat().into()
    }
}

impl<'m, T> Queue<'m, T> {
    fn new(memory: &'m Semaphore) -> (Self, UnboundedReceiver<(T, SemaphorePermit<'m>)>) {
        let (sender, receiver) = unbounded_channel();
        (Queue { memory, sender }, receiver)
    }

    /// Waits until there is memory for an item of this size. Even an empty one counts.
    async fn push(&self, bytes: usize, item: T) -> Result {
        let bytes = (bytes + size_of::<(T, SemaphorePermit)>()).min(MAX_BYTES);
        let memory = self.memory.acquire_many(u32::try_from(bytes)?).await?;
        // The receiver is gone only if the command is ending.
        let _ = self.sender.send((item, memory));
        Ok(())
    }
}
