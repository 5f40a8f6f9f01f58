//! Watches all keys of the source, and resumes the watch when it breaks.
//!
//! The `Watcher` of etcd-client-core does not fit here. It resumes after the last revision that it has seen, which would lose
//! the rest of a revision that comes in fragments. This watch resumes where the copy ends, and also leaves a silent member.

use std::time::{Duration, Instant};

use etcd_client_core::failover::Connection;
use etcd_client_core::method::WATCH;
use etcd_client_core::stream::Stream;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::time::sleep;

use crate::Error;
use crate::progress::Progress;
use crate::source::Source;

/// The timeout for opening the watch stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before each attempt to open the watch.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long a watch may stay silent while the copy lags, before it moves to another endpoint.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// As both key and range end, this selects all keys.
const ALL_KEYS: &[u8] = b"\0";

type Opened = (Connection, Stream);

/// A watch on all keys that reconnects by itself.
pub(crate) struct Watch<'s> {
    source: &'s Source,
    progress: &'s Progress,
    stream: Option<Opened>,
    /// The pending attempt to open the watch. It survives the cancellation of [`Watch::next`], so
    /// that it can complete even if the source is slow.
    attempt: Option<LocalBoxFuture<'s, Result<Opened, Error>>>,
    /// When the source last sent a response, or accepted the watch.
    last_response: Instant,
    /// The last reported reason for reopening the watch.
    last_error: Option<String>,
}

impl<'s> Watch<'s> {
    pub(crate) fn new(source: &'s Source, progress: &'s Progress) -> Watch<'s> {
        let last_response = Instant::now();
        Watch { source, progress, stream: None, attempt: None, last_response, last_error: None }
    }

    /// Returns the next response. It is cancel safe. A new watch starts at revision `from`, and its
    /// first response has `created` set.
    ///
    /// # Errors
    /// `Outdated` if the source has compacted changes that the copy lacks; `Rejected` if it rejects
    /// the watch.
    pub(crate) async fn next(&mut self, from: i64) -> Result<WatchResponse, Error> {
        loop {
            let Some((connection, stream)) = &mut self.stream else {
                self.open(from).await?;
                continue;
            };
            let reason = match stream.next::<WatchResponse>().await {
                Ok(Some(response)) if !response.canceled => {
                    self.last_error = None;
                    self.last_response = Instant::now();
                    return Ok(response);
                }
                Ok(Some(response)) if response.compact_revision > 0 => {
                    let compacted = response.compact_revision;
                    let reason = format!(
                        "the source was compacted at {compacted}, changes since {from} are gone"
                    );
                    return Err(Error::Outdated(reason));
                }
                Ok(Some(response)) if response.cancel_reason.contains("permission denied") => {
                    let endpoint = connection.endpoint().to_owned();
                    return Err(Error::Rejected { endpoint, reason: response.cancel_reason });
                }
                Ok(Some(response)) => response.cancel_reason,
                Ok(None) => "the source closed the watch".to_owned(),
                Err(error) => error.reason(),
            };
            self.fail_over(&reason);
        }
    }

    /// Moves the watch to another endpoint if this one has been silent for too long.
    pub(crate) fn fail_over_if_silent(&mut self) {
        if self.last_response.elapsed() > SILENCE_TIMEOUT {
            self.fail_over("timed out waiting for a watch response");
        }
    }

    /// Drops the current watch, so that it is reopened at the next endpoint.
    fn fail_over(&mut self, reason: &str) {
        if let Some((connection, _)) = self.stream.take() {
            self.source.endpoints.fail_over(&connection);
            self.report_error(format!("{}: {reason}", connection.endpoint()));
        }
    }

    async fn open(&mut self, from: i64) -> Result<(), Error> {
        let attempt = || attempt(self.source, from).boxed_local();
        let opened = self.attempt.get_or_insert_with(attempt).await;
        self.attempt = None;
        match opened {
            Ok(stream) => {
                self.stream = Some(stream);
                self.last_response = Instant::now();
            }
            Err(Error::Unreachable(reason)) => self.report_error(reason),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Prints why the watch is reopened, unless the reason is the same as last time.
    fn report_error(&mut self, reason: String) {
        if self.last_error.as_ref() != Some(&reason) {
            self.progress.print(&format!("restarting the watch: {reason}"));
            self.last_error = Some(reason);
        }
    }
}

async fn attempt(source: &Source, from: i64) -> Result<Opened, Error> {
    sleep(RETRY_INTERVAL).await;
    let create = WatchCreateRequest {
        key: ALL_KEYS.into(),
        range_end: ALL_KEYS.into(),
        start_revision: from,
        fragment: true,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let opened = source.at_one_member(OPEN_TIMEOUT, async |connection| {
        let stream = connection.client.open(WATCH, &request).await?;
        Ok((connection, stream))
    });
    opened.await
}
