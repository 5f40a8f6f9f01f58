//! The command `make-mirror`.

use std::time::Duration;

use bytes::Bytes;
use etcd_cli::{Flag, Kind, ParsedArgs};
use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use indicatif::{ProgressBar, ProgressStyle};

use super::{Command, UTILITY};
use crate::Result;
use crate::arguments::{conflict, exactly};
use crate::client::Client;
use crate::client::config::Config;
use crate::client::method::WATCH;
use crate::client::watcher::Watcher;
use crate::key_range::{prefix_request, successor, with_prefix};
use crate::settings::{connect, credentials, tls_files};
use crate::terminal::{print, progress_bar};

const PAGE_KEYS: i64 = 1000;
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

pub(super) const MAKE_MIRROR: Command = Command {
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

async fn make_mirror(args: &ParsedArgs) -> Result {
    let [endpoint] = exactly(args, "make-mirror takes one destination argument")?;
    let credentials = credentials(args, "dest-", "Destination Password: ")?;
    let (source, _) = connect(args).await?;
    let destination = Client::connect(Config {
        tls: tls_files(args, "dest-"),
        credentials,
        ..source.config.only(&endpoint)
    })
    .await?;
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
    let replicate = async {
        let start = if revision > 1 { revision } else { mirror.copy().await? + 1 };
        mirror.follow(start).await
    };
    tokio::try_join!(replicate, mirror.report()).map(drop)
}

impl Mirror {
    /// Copies all keys at one revision, and returns it.
    async fn copy(&self) -> Result<i64> {
        let mut request = prefix_request(self.prefix.as_bytes(), PAGE_KEYS);
        loop {
            let page = self.source.call(request.clone()).await?;
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
                self.progress.set_length(page.count.unsigned_abs());
            }
            for kv in &page.kvs {
                self.destination.call(self.put(kv)).await?;
                self.progress.inc(1);
            }
            match page.kvs.last() {
                Some(last) if page.more => request.key = successor(&last.key),
                _ => return Ok(request.revision),
            }
        }
    }

    /// Applies each revision as one transaction, unless it has too many changes.
    async fn follow(&self, start_revision: i64) -> Result {
        self.progress
            .set_style(ProgressStyle::with_template("{spinner} following, {pos} keys mirrored")?);
        self.progress.enable_steady_tick(Duration::from_millis(250));
        let (key, range_end) = with_prefix(self.prefix.as_bytes());
        let request = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..pb::WatchCreateRequest::default()
        };
        let mut watcher = Watcher::create(&self.source, WATCH, request).await?;
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        loop {
            let events = watcher.changes().await?.events;
            let revisions = events.chunk_by(|one, next| revision(one) == revision(next));
            for batch in revisions.flat_map(|events| events.chunks(self.max_txn_ops)) {
                let success = batch.iter().map(|event| self.operation(event)).collect();
                self.destination
                    .call(pb::TxnRequest { success, ..pb::TxnRequest::default() })
                    .await?;
                self.progress.inc(batch.len() as u64);
            }
        }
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
