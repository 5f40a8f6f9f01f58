//! How a member opens streams to another one, and what both check then.

use std::sync::Arc;

use axum::http::HeaderMap;
use etcd_membership::{ClusterId, MemberId};
use etcd_peer_protocol::UPGRADE;
use parking_lot::RwLock;
use tonic::{Request, Status};

use crate::Identity;
use crate::peers::gate::{Gate, handshake};

const CLUSTER_MISMATCH: &str = "cluster ID mismatch";

/// The two ends of a connection. Both check them when a stream is opened.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) cluster: ClusterId,
    pub(crate) from: MemberId,
    pub(crate) to: MemberId,
    pub(crate) urls: PeerUrls,
    pub(crate) version: &'static str,
    pub(crate) gate: Arc<Gate>,
}

/// The peer URLs of a member. They may change: every attempt to connect reads them. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct PeerUrls {
    current: Arc<RwLock<Arc<[String]>>>,
    /// The URLs when the member last answered an attempt to connect.
    answered: Arc<RwLock<Arc<[String]>>>,
}

impl PeerUrls {
    pub(crate) fn new(urls: &[String]) -> PeerUrls {
        PeerUrls { current: Arc::new(RwLock::new(urls.into())), answered: Arc::default() }
    }

    pub(crate) fn current(&self) -> Arc<[String]> {
        self.current.read().clone()
    }

    pub(crate) fn record_answer(&self) {
        *self.answered.write() = self.current();
    }

    /// Whether one of the current URLs is among those at which the member last answered.
    pub(crate) fn have_answered(&self) -> bool {
        self.current().iter().any(|url| self.answered.read().contains(url))
    }

    pub(crate) fn set(&self, urls: &[String]) {
        if **self.current.read() != *urls {
            *self.current.write() = urls.into();
        }
    }
}

/// The metadata with which a stream is opened, named as by etcd's peers.
pub(crate) mod header {
    pub(crate) const CLUSTER: &str = "x-etcd-cluster-id";
    pub(crate) const FROM: &str = "x-server-from";
    pub(crate) const TO: &str = "x-raft-to";
    pub(crate) const VERSION: &str = "x-server-version";
    /// The member that opens the stream accepts requests on it.
    pub(crate) const REVERSE: &str = "x-raft-reverse";
    /// The stream is opened only for the handshake of the response. Its sender is not verified, as that would take
    /// a probe in turn.
    pub(crate) const PROBE: &str = "x-raft-probe";
    /// The voters have confirmed the state of the member that opens the stream. It matters for a snapshot.
    pub(crate) const CONFIRMED: &str = "x-raft-confirmed";
    /// In the response: the member that accepted the stream sends an empty message at least this often, in
    /// milliseconds, while it handles requests.
    pub(crate) const KEEP_ALIVE: &str = "x-raft-keep-alive";
}

/// The refusal of a stream from another cluster than `own`.
pub(crate) fn cluster_mismatch(own: ClusterId) -> Status {
    let mut status = Status::failed_precondition(CLUSTER_MISMATCH);
    let own = own.to_string().parse().expect("hexadecimal numbers are ASCII");
    status.metadata_mut().insert(header::CLUSTER, own);
    status
}

/// Logs etcd's error, which programs search for, if the other member has refused a stream for its cluster id.
pub(crate) fn log_cluster_mismatch(route: &Route, refusal: &Status) {
    if refusal.message() == CLUSTER_MISMATCH {
        let cluster = refusal.metadata().get(header::CLUSTER).and_then(|id| id.to_str().ok());
        tracing::error!(
            remote_peer_id = %route.to,
            remote_peer_cluster_id = cluster.unwrap_or_default(),
            local_member_cluster_id = %route.cluster,
            "request sent was ignored due to cluster ID mismatch"
        );
    }
}

/// Adds the metadata that the other member checks.
pub(crate) fn with_metadata<T>(mut request: Request<T>, route: &Route) -> Request<T> {
    let metadata = request.metadata_mut();
    let mut insert = |name: &'static str, value: String| {
        let value = value.parse().expect("hexadecimal numbers and versions are ASCII");
        metadata.insert(name, value);
    };
    insert(header::CLUSTER, route.cluster.to_string());
    insert(header::FROM, route.from.to_string());
    insert(header::TO, route.to.to_string());
    insert(header::VERSION, route.version.to_owned());
    if route.gate.is_confirmed() {
        insert(header::CONFIRMED, true.to_string());
    }
    route.gate.handshake(route.to).write(metadata);
    request
}

/// The sender of a request with these headers, if it opens a stream of this crate to the member `own`.
pub fn calling_member(headers: &HeaderMap, own: Identity) -> Option<MemberId> {
    let id = |name| u64::from_str_radix(headers.get(name)?.to_str().ok()?, 16).ok();
    // The ids alone prove nothing, since etcd's peers send the same headers.
    let is_stream = headers.contains_key(handshake::HEADER)
        || headers.get("upgrade").is_some_and(|it| it == UPGRADE.protocol);
    let is_addressed = (id(header::CLUSTER)?, id(header::TO)?) == (own.cluster.0, own.member.0);
    id(header::FROM).filter(|_| is_stream && is_addressed).map(MemberId)
}
