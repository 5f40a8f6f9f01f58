//! Asks which process listens at the peer URLs of a member.

use std::time::Duration;

use etcd_transport::Dialer;
use futures_util::future::{FutureExt as _, select_ok};
use tokio::time::timeout;
use tonic::Request;

use crate::gate::handshake::Handshake;
use crate::gate::incarnations::Incarnation;
use crate::peer_stream::message_stream::Connector;
use crate::peer_stream::route::{Route, header, with_metadata};

/// The most URLs of a member that are dialed.
const MAX_URLS: usize = 16;

/// Opens a stream only for its handshake, so a probe passes the same proxies as any stream. It dials all URLs at once,
/// since a silent one would take the whole `limit`. The gate notes the process that answers.
pub(crate) async fn probe(
    route: Route,
    connector: Connector,
    limit: Duration,
) -> Result<Incarnation, String> {
    let urls = route.urls.current();
    if urls.is_empty() {
        return Err("its peer URLs are not known yet".to_owned());
    }
    let (mut metadata, ..) = with_metadata(Request::new(()), &route).into_parts();
    metadata.insert(header::PROBE, 1_u64.into());
    let attempts = urls.chunks(1).take(MAX_URLS).map(|url| {
        connector.open(url, metadata.clone()).map(|it| it.map(|(_, response)| response)).boxed()
    });
    let opened = timeout(limit, select_ok(attempts)).await.map_err(|_| "no answer in time")?;
    let (response, _) = opened.map_err(|status| Dialer::reason(&status))?;
    let handshake = Handshake::read(&response);
    // Clusters that were founded with the same flags have the same ids, but neither is a copy of the other.
    let ids = [Some(route.gate.record()), handshake.as_ref().map(|it| it.record)];
    let [own, theirs] = ids.map(|record| record.map_or(0, |it| it.history.id));
    if route.to == route.from && own != theirs && own != 0 && theirs != 0 {
        return Err("another cluster answers there".to_owned());
    }
    let found = Handshake::incarnation(handshake.as_ref());
    route.gate.incarnations().record_found((route.to, found));
    Ok(found)
}
