//! Splits a request body into JSON values as it arrives.

use axum::body::{Body, HttpBody as _};
use bytes::{Bytes, BytesMut};
use etcd_budget::{Budget, Client, Pool, Reservation};
use etcd_nesting::with_stack;
use futures_util::future::OptionFuture;
use http_body_util::BodyExt;
use prost_reflect::MessageDescriptor;
use tonic::{Code, Status};

use crate::gateway::error::GatewayError;
use crate::json::scanner::{ScanResult, Scanner};
use crate::json::to_proto::transcode;
use crate::request_body::discard;

/// A value up to this length needs no reservation.
const SMALL_BYTES: usize = 48 << 10;
/// Up to this length JSON is parsed on the task of its request.
const INLINE_BYTES: usize = 32 << 10;
/// The number of copies of a value in memory: as JSON and as protobuf.
const COPIES: usize = 2;
/// The task yields after this many values, since one read may bring thousands.
const VALUES_PER_YIELD: usize = 16;

/// Reads JSON values from a body.
pub(crate) struct JsonReader {
    body: Body,
    /// The maximum size of a value, in bytes.
    limit: usize,
    buffer: BytesMut,
    values: usize,
    has_ended: bool,
    drops_body: bool,
    /// The memory of the last value, reserved until the next value is read.
    memory: Reservation,
}

/// A syntactically valid JSON value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Value {
    json: Bytes,
    depth: usize,
}

impl Value {
    fn transcode(&self, message: &MessageDescriptor) -> Result<Bytes, String> {
        let json = self.json.trim_ascii_start();
        with_stack(self.depth, || transcode(message, json)).map(Bytes::from)
    }
}

impl JsonReader {
    pub(crate) fn new(body: Body, limit: usize, budget: Budget, client: Client) -> JsonReader {
        let (memory, buffer) = (budget.reservation(Pool::Requests, client), BytesMut::new());
        JsonReader { body, limit, buffer, values: 0, has_ended: false, drops_body: false, memory }
    }

    /// Lets go of the body after the first value, so that the rest is discarded during the call.
    pub(crate) fn drop_body_after_first_value(&mut self) {
        self.drops_body = true;
    }

    /// Returns the next value, or `None` at the end of the body. Syntax errors have Go's messages.
    pub(crate) async fn next(&mut self) -> Result<Option<Value>, GatewayError> {
        self.values += 1;
        if self.values.is_multiple_of(VALUES_PER_YIELD) {
            tokio::task::yield_now().await;
        }
        let mut scanner = Scanner::new();
        let mut scanned = 0;
        if self.memory.bytes() > 0 {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.memory.resize(0);
        }
        let mut progress = 0;
        let mut stalled = None;
        loop {
            let (buffer, limit) = (std::mem::take(&mut self.buffer), self.limit);
            let bytes = buffer.len() - scanned;
            // HTTP/2 goes on to buffer the body during a wait, so all of it must be reserved.
            let may_wait = self.memory.bytes() > 0 && self.body.size_hint().exact().is_some();
            let step = move || {
                let found = scan(&mut scanner, &buffer[..buffer.len().min(limit)], scanned);
                (buffer, scanner, found)
            };
            let found;
            (self.buffer, scanner, found) = match may_wait {
                true => self.run_parser(bytes, step).await?,
                false => step(),
            };
            if let Some(length) = found? {
                return Ok(Some(self.take(length, &scanner)));
            }
            scanned = self.buffer.len();
            if scanned > limit {
                return Err(GatewayError::too_long(limit));
            }
            if self.has_ended {
                return match self.buffer.trim_ascii().is_empty() {
                    true => Ok(None),
                    false if scanner.may_end() => Ok(Some(self.take(scanned, &scanner))),
                    false => Err(GatewayError::invalid("unexpected EOF")),
                };
            }
            // Restart the stall timeout after each part, because a busy member may take long to
            // read the whole request even from a fast client.
            if self.buffer.len() > progress + SMALL_BYTES {
                self.reserve().await?;
                progress = self.buffer.len();
                stalled = Some(Box::pin(self.memory.stall_timeout()));
            }
            tokio::select! {
                biased;
                read = self.read() => read?,
                Some(error) = OptionFuture::from(stalled.as_mut()) => return Err(refused(error)),
            }
        }
    }

    /// Encodes a value as a protobuf message.
    pub(crate) async fn transcode(
        &mut self,
        value: Value,
        message: &MessageDescriptor,
    ) -> Result<Bytes, GatewayError> {
        let message = message.clone();
        let wire = self.run_parser(value.json.len(), move || value.transcode(&message)).await?;
        wire.map_err(GatewayError::invalid)
    }

    /// Runs a step over this many bytes of JSON. A long one waits for a blocking thread: many of
    /// them would hold up all other requests.
    async fn run_parser<T: Send + 'static>(
        &mut self,
        bytes: usize,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, GatewayError> {
        if bytes <= INLINE_BYTES {
            return Ok(step());
        }
        let result = self.memory.budget().read_large(self.memory.client(), step).await;
        result.ok_or_else(|| GatewayError::new(Code::Unavailable, "etcdserver: server stopped"))
    }

    /// Waits for the memory of a large value: all of it if the body has told its length, else twice what has arrived.
    async fn reserve(&mut self) -> Result<(), GatewayError> {
        let (arrived, told) = (self.buffer.len(), self.body.size_hint().exact());
        let rest = told.map_or(arrived, |rest| usize::try_from(rest).unwrap_or(usize::MAX));
        let bytes = COPIES * arrived.saturating_add(rest).min(self.limit);
        let unread = arrived + rest.min(self.memory.budget().stream_window_bytes());
        let has_enough = COPIES * (arrived + SMALL_BYTES) <= self.memory.bytes();
        if has_enough || self.memory.wait_for_request(bytes, unread).await.is_ok() {
            tokio::task::yield_now().await;
            return Ok(());
        }
        self.buffer = BytesMut::new();
        // A client that is still sending would see a reset in place of the refusal.
        let refusal = self.memory.budget().refuse(Pool::UnreadRequests, self.memory.client());
        let (error, _) = tokio::join!(refusal, discard(&mut self.body, self.limit));
        Err(refused(error))
    }

    fn take(&mut self, length: usize, scanner: &Scanner) -> Value {
        if self.drops_body {
            self.body = Body::empty();
        }
        Value { json: self.buffer.split_to(length).freeze(), depth: scanner.depth() }
    }

    async fn read(&mut self) -> Result<(), GatewayError> {
        match self.body.frame().await {
            None => self.has_ended = true,
            Some(Ok(frame)) => {
                let data = frame.into_data().unwrap_or_default();
                match self.buffer.is_empty() {
                    // Most bodies have a single frame, which need not be copied.
                    true => self.buffer = BytesMut::from(data),
                    false => self.buffer.extend_from_slice(&data),
                }
            }
            Some(Err(error)) => {
                let text = error.to_string();
                return Err(match Status::try_from_error(error.into_inner()) {
                    Ok(status) if status.code() == Code::Unavailable => status.into(),
                    _ => GatewayError::invalid(text),
                });
            }
        }
        Ok(())
    }
}

fn refused(error: etcd_budget::Error) -> GatewayError {
    GatewayError::new(Code::Unavailable, error.to_string())
}

/// Scans `json` from `start` on. Returns the length of the value, if it ends there.
fn scan(scanner: &mut Scanner, json: &[u8], start: usize) -> Result<Option<usize>, GatewayError> {
    for (byte, at) in json[start..].iter().zip(start..) {
        match scanner.step(*byte).map_err(GatewayError::invalid)? {
            ScanResult::Inside => {}
            ScanResult::Last => return Ok(Some(at + 1)),
            ScanResult::Ended => return Ok(Some(at)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::pin;
    use std::time::Duration;

    use super::*;

    const LIMIT: usize = 20;

    /// Reads a body in chunks of `size` bytes. Returns its values and the final result.
    async fn read(body: &'static str, size: usize) -> (Vec<String>, Result<(), GatewayError>) {
        let chunks = body.as_bytes().chunks(size).map(|chunk| Ok::<_, Infallible>(chunk.to_vec()));
        let body = Body::from_stream(futures_util::stream::iter(chunks));
        let mut values = JsonReader::new(body, LIMIT, Budget::default(), Client::default());
        let mut read = Vec::new();
        loop {
            match values.next().await {
                Ok(Some(value)) => {
                    let json = value.json.trim_ascii_start();
                    read.push(String::from_utf8(json.to_vec()).expect("UTF-8"));
                }
                Ok(None) => return (read, Ok(())),
                Err(error) => return (read, Err(error)),
            }
        }
    }

    async fn check(body: &'static str, values: &[&str], end: Result<(), &str>) {
        for size in 1..=body.len().max(1) {
            let (read, ended) = read(body, size).await;
            assert_eq!(read, values, "{body}");
            assert_eq!(ended, end.map_err(GatewayError::invalid), "{body}");
        }
    }

    #[tokio::test]
    async fn values_are_found_with_any_chunk_size() {
        check("", &[], Ok(())).await;
        check(" \r\n\t", &[], Ok(())).await;
        check("{\"a\":1}", &["{\"a\":1}"], Ok(())).await;
        check(" {}\n{ } [1] \"x\"7 8", &["{}", "{ }", "[1]", "\"x\"", "7", "8"], Ok(())).await;
        check("{}{\"a\":", &["{}"], Err("unexpected EOF")).await;
        let error = "invalid character 'x' looking for beginning of value";
        check("{} x", &["{}"], Err(error)).await;
    }

    #[tokio::test]
    async fn a_burst_of_values_takes_more_than_one_poll() {
        use futures_util::FutureExt as _;
        let mut reading = pin!(read("{}".repeat(100).leak(), 200));
        assert_eq!((&mut reading).now_or_never(), None);
        assert_eq!(reading.await, (vec!["{}".to_owned(); 100], Ok(())));
    }

    #[tokio::test]
    async fn a_value_above_the_size_limit_is_rejected() {
        let longest = "\"234567890123456789\"";
        check(longest, &[longest], Ok(())).await;
        for size in [1, 7, 30] {
            let (read, ended) = read("{} \"34567890123456789012\"", size).await;
            assert_eq!(read, ["{}"]);
            assert_eq!(ended.expect_err("too long").status(), 429);
        }
        let endless = futures_util::stream::repeat_with(|| Ok::<_, Infallible>(" "));
        let mut values = JsonReader::new(
            Body::from_stream(endless),
            LIMIT,
            Budget::default(),
            Client::default(),
        );
        assert_eq!(values.next().await.expect_err("too long").status(), 429);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_value_times_out_only_without_progress_and_while_others_wait() {
        use futures_util::FutureExt as _;
        let (budget, stall_timeout) = (Budget::default(), Duration::from_secs(200));
        let options = etcd_budget::Options::UNLIMITED;
        budget.configure(etcd_budget::Options { memory_bytes: 0, stall_timeout, ..options });
        for (seconds, others, is_read) in [(6, 1, true), (1000, 0, true), (12, 1, false)] {
            let parts = futures_util::stream::unfold(0, move |part| async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                let text = if part < 2 { " ".repeat(600_000) } else { "{}".to_owned() };
                Some((Ok::<_, std::io::Error>(text), part + 1))
            });
            let mut values = JsonReader::new(
                Body::from_stream(parts),
                4 << 20,
                budget.clone(),
                Client::default(),
            );
            let other = Client::at(Some(([10, 0, 0, 1], 1).into()));
            let crowd = async {
                tokio::time::sleep(Duration::from_secs(seconds + 1)).await;
                let wait = |_| budget.reserve(Pool::Requests, &other, Pool::MIN_BYTES).map(drop);
                futures_util::future::join_all((0..others).map(wait)).await
            };
            let read = async move { values.next().await.is_ok() };
            assert_eq!(tokio::join!(read, crowd).0, is_read);
        }
    }
}
