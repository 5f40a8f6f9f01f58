//! The responses that a server has sent on a watch stream since the last comparison.

use super::rpc_error::RpcError;
use super::watch_stream::Stream;
use etcd_proto::etcdserverpb::WatchResponse;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The kind of a watch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A create or cancel response. These arrive in request order.
    Control,
    /// The response to a progress request.
    Progress,
    /// The cancellation of a watcher whose start revision is compacted.
    Compacted,
    /// Events.
    Events,
    /// A periodic progress notification.
    Notification,
}

pub(crate) fn kind(response: &WatchResponse) -> Kind {
    match response {
        r if r.created || (r.canceled && r.compact_revision == 0) => Kind::Control,
        r if r.canceled => Kind::Compacted,
        r if !r.events.is_empty() => Kind::Events,
        r if r.watch_id == -1 => Kind::Progress,
        _ => Kind::Notification,
    }
}

/// The responses that a server must send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Expected {
    pub(crate) controls: usize,
    pub(crate) progress: usize,
    /// The number of events by watch id.
    pub(crate) events: BTreeMap<i64, usize>,
    /// The watchers that must be canceled as compacted.
    pub(crate) compacted: BTreeSet<i64>,
}

/// Responses in the order in which they came.
#[derive(Debug, Default)]
pub(crate) struct WatchLog {
    pub(crate) responses: Vec<WatchResponse>,
    /// How the server ended the stream.
    pub(crate) ended: Option<RpcError>,
    controls: usize,
    progress: usize,
    events: BTreeMap<i64, usize>,
    compacted: BTreeSet<i64>,
}

impl WatchLog {
    /// Takes the responses that have already arrived. Then reads until all expected ones are there,
    /// the stream ends, or the deadline passes.
    pub(crate) async fn read(
        &mut self,
        stream: &mut Stream,
        expected: &Expected,
        deadline: Instant,
    ) {
        while let Some(received) = stream.try_next() {
            self.push(received);
        }
        while !self.has(expected) && self.ended.is_none() {
            match stream.next(deadline).await {
                Some(received) => self.push(received),
                None => return,
            }
        }
    }

    fn push(&mut self, received: Result<WatchResponse, RpcError>) {
        let response = match received {
            Ok(response) => response,
            Err(ended) => {
                self.ended = Some(ended);
                return;
            }
        };
        match kind(&response) {
            Kind::Control => self.controls += 1,
            Kind::Progress => self.progress += 1,
            Kind::Compacted => {
                self.compacted.insert(response.watch_id);
            }
            Kind::Events => {
                *self.events.entry(response.watch_id).or_default() += response.events.len();
            }
            Kind::Notification => {}
        }
        self.responses.push(response);
    }

    pub(crate) fn has(&self, expected: &Expected) -> bool {
        let events = |id| self.events.get(id).copied().unwrap_or(0);
        self.controls >= expected.controls
            && self.progress >= expected.progress
            && expected.events.iter().all(|(id, count)| events(id) >= *count)
            && expected.compacted.is_subset(&self.compacted)
    }
}
