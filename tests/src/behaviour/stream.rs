//! A script's watch stream. Requests are sent at once; responses are read only on demand.
//!
//! A script that does not read them acts as a slow client: they stay in the flow control window and
//! in the server.

use super::connection::{Connection, Metadata};
use super::output::{Output, Show as _, show_status};
use crate::wait::PATIENCE;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::Event;
use prost::Message as _;
use tokio::sync::mpsc::{Receiver, UnboundedSender, channel, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

/// One watch stream.
pub(super) struct Stream {
    /// `None` once the stream is half-closed.
    requests: Option<UnboundedSender<Bytes>>,
    responses: Receiver<Result<Bytes, Status>>,
    task: JoinHandle<()>,
}

impl Stream {
    /// Opens a stream. Must be called inside a runtime.
    pub(super) fn open(connection: &Connection, metadata: &Metadata) -> Stream {
        let (requests, sent) = unbounded_channel();
        let (received, responses) = channel(1);
        let (connection, metadata) = (connection.clone(), metadata.clone());
        let task = tokio::spawn(async move {
            let sent = UnboundedReceiverStream::new(sent);
            let mut stream = match connection.open("Watch/Watch", sent, &metadata).await {
                Ok(stream) => stream,
                Err(status) => {
                    let _ = received.send(Err(status)).await;
                    return;
                }
            };
            while let Some(response) = stream.message().await.transpose() {
                let is_last = response.is_err();
                if received.send(response).await.is_err() || is_last {
                    return;
                }
            }
        });
        Stream { requests: Some(requests), responses, task }
    }

    /// Sends a request.
    ///
    /// # Errors
    ///
    /// When the stream is half-closed.
    pub(super) fn send(&self, request: impl Into<Bytes>) -> Result<()> {
        let requests = self.requests.as_ref().context("this stream is half-closed")?;
        // If the stream has ended, the next read reports that.
        let _ = requests.send(request.into());
        Ok(())
    }

    pub(super) fn half_close(&mut self) {
        self.requests = None;
    }

    /// Reads exactly `count` responses. Prints them sorted by watch id, since the order between
    /// watchers is unspecified.
    ///
    /// # Errors
    ///
    /// When fewer arrive. The message lists those that did.
    pub(super) async fn expect(&mut self, count: usize) -> Result<String> {
        let mut responses = Vec::new();
        let outcome = self.receive(&mut responses, |responses| responses.len() >= count).await;
        responses.sort_by_key(|response| response.watch_id);
        let mut output = Output::default();
        responses.iter().for_each(|response| response.show(&mut output));
        outcome.with_context(|| format!("not {count} responses, but\n{}", output.text()))?;
        Ok(output.text())
    }

    /// Reads `count` events and prints only the events, since their batching into responses depends
    /// on timing when a client is slow.
    ///
    /// # Errors
    ///
    /// When fewer or more arrive. The message lists those that did.
    pub(super) async fn gather(&mut self, count: usize) -> Result<String> {
        let events = |responses: &[pb::WatchResponse]| -> usize {
            responses.iter().map(|response| response.events.len()).sum()
        };
        let mut responses = Vec::new();
        let outcome = self.receive(&mut responses, |so_far| events(so_far) >= count).await;
        let mut output = Output::default();
        output.line(format!("{} events", events(&responses)));
        let all: Vec<_> = responses.into_iter().flat_map(|response| response.events).collect();
        output.list(&all, Event::show);
        outcome.with_context(|| format!("not {count}, but\n{}", output.text()))?;
        ensure!(all.len() == count, "more than {count}:\n{}", output.text());
        Ok(output.text())
    }

    async fn receive(
        &mut self,
        responses: &mut Vec<pb::WatchResponse>,
        is_enough: impl Fn(&[pb::WatchResponse]) -> bool,
    ) -> Result<()> {
        while !is_enough(responses) {
            match timeout(PATIENCE, self.responses.recv()).await {
                Ok(Some(Ok(message))) => responses.push(pb::WatchResponse::decode(message)?),
                Ok(Some(Err(status))) => bail!("the end: {}", show_status(&status)),
                Ok(None) => bail!("the end: Ok"),
                Err(_) => bail!("nothing more within {PATIENCE:?}"),
            }
        }
        Ok(())
    }

    /// Waits until the server ends the stream, without a response before.
    ///
    /// # Errors
    ///
    /// When it does not, or a response comes.
    pub(super) async fn end(&mut self) -> Result<String> {
        match timeout(PATIENCE, self.responses.recv()).await {
            Ok(None) => Ok("the end: Ok\n".to_owned()),
            Ok(Some(Err(status))) => Ok(format!("the end: {}\n", show_status(&status))),
            Ok(Some(Ok(message))) => {
                let mut output = Output::default();
                pb::WatchResponse::decode(message)?.show(&mut output);
                bail!("a response instead of the end:\n{}", output.text())
            }
            Err(_) => bail!("the stream did not end within {PATIENCE:?}"),
        }
    }
}

impl Drop for Stream {
    /// Closes the stream.
    fn drop(&mut self) {
        self.task.abort();
    }
}
