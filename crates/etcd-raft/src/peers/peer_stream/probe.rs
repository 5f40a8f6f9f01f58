//! Asks which process listens at the peer URLs of a member.

use std::time::Duration;

use etcd_peer_protocol::Connector;
use futures_util::future::{FutureExt as _, select_ok};
use tokio::time::timeout;
use tonic::Request;

use crate::peers::gate::handshake::Handshake;
use crate::peers::gate::incarnations::Incarnation;
use crate::peers::peer_stream::route::{Route, header, with_metadata};

/// The most URLs of a member that are dialed.
const MAX_URLS: usize = 16;

/// Opens a stream only for its handshake, so a probe passes the same proxies as any stream. It dials all URLs at once,
/// since a silent one would take the whole `limit`.
pub(crate) async fn probe(
    route: Route,
    connector: Connector,
    limit: Duration,
) -> Option<Incarnation> {
    let urls = Some(route.urls.current()).filter(|urls| !urls.is_empty())?;
    let (mut metadata, ..) = with_metadata(Request::new(()), &route).into_parts();
    metadata.insert(header::PROBE, 1_u64.into());
    let attempts = urls.chunks(1).take(MAX_URLS).map(|url| {
        connector.open(url, metadata.clone()).map(|it| it.map(|(_, response)| response)).boxed()
    });
    let (response, _) = timeout(limit, select_ok(attempts)).await.ok()?.ok()?;
    let handshake = Handshake::read(&response)?;
    // Clusters that were founded with the same flags have the same ids, but neither is a copy of the other.
    let [own, theirs] = [route.gate.record(), handshake.record].map(|record| record.history.id);
    (own == theirs || own == 0 || theirs == 0).then_some(handshake.incarnation)
}
