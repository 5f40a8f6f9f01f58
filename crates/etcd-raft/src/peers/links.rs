//! The message in which a leader asks a follower which members it has a link to, whichever has opened the stream.
//!
//! It is a ping with a context. A member that does not know it answers with a plain ping, which names nobody.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_peer_protocol::ping_request;
use etcd_proto::raftpb::Message;
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::log::status_record::{Addresses, encode};
use crate::peers::outbound::{Peers, Purpose};

/// The context of the request.
const LINKS: &[u8] = b"Links";

pub(crate) fn request() -> Message {
    Message { context: Bytes::from_static(LINKS), ..ping_request() }
}

pub(crate) fn is_request(ping: &Message) -> bool {
    ping.context == LINKS
}

/// Names this member, and those of `members` that answer a ping now. An idle stream to a dead member may still be open.
pub(crate) async fn respond(peers: &Peers, members: Addresses) -> Message {
    let mut pings = Vec::new();
    for (id, urls) in members {
        if peers.peer(id).connected_since.is_some() {
            let ping = peers.connection(id, &urls, Purpose::Control).call(ping_request());
            let answer = timeout(peers.timing().election_timeout, ping);
            pings.push(async move { answer.await.ok()?.ok().map(|_| id) });
        }
    }
    let answered = join_all(pings).await.into_iter().flatten();
    let linked: BTreeSet<u64> = answered.chain([peers.member().0]).collect();
    Message { context: encode(&linked), ..ping_request() }
}

/// The members that a response names.
pub(crate) fn from_wire(response: &Message) -> BTreeSet<u64> {
    serde_json::from_slice(&response.context).unwrap_or_default()
}
