//! Finds out whether a member has the cluster's latest writes. One that is cut off still sends snapshots.

use std::time::Duration;

use etcd_proto::etcdserverpb::{Member, MemberListRequest, ResponseHeader, StatusRequest};
use futures_util::StreamExt as _;
use futures_util::future::try_join;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use crate::Client;
use crate::client::RETRY_PAUSE;
use crate::error::Error;
use crate::method::QUORUM_PROBE;

/// The longest time for each step, such as asking the other members.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// How a member's data compare with those of its cluster.
#[derive(Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It has a quorum, and has applied all writes that were acknowledged before the check.
    Current,
    /// It has no quorum, while another member serves or has a later revision.
    Behind {
        /// The client URLs of that other member.
        ahead: Vec<String>,
    },
    /// It has no quorum, and no member was found that is ahead of it.
    NoQuorum,
}

impl Freshness {
    /// Checks the member at the only endpoint of `client`. Its deadline limits only the wait for a connection.
    ///
    /// # Errors
    /// The member does not answer.
    pub async fn of(client: &Client) -> Result<Freshness, Error> {
        let list = match client.call(MemberListRequest { linearizable: false }).await {
            Err(error) if error.code().is_none() => return Err(error),
            // A learner lists no members.
            list => list.unwrap_or_default(),
        };
        let limit = STEP_TIMEOUT.min(client.config.command_timeout);
        if has_quorum(&client.pinned_within(limit)).await {
            return Ok(Freshness::Current);
        }
        let Some(ahead) = member_ahead(client, &list.members, limit).await else {
            return Ok(Freshness::NoQuorum);
        };
        // An election may have ended meanwhile, or the member may be about to hear of its result.
        let deadline = Instant::now() + limit;
        let patient = client.pinned_within(limit);
        while Instant::now() < deadline {
            if has_quorum(&patient).await {
                return Ok(Freshness::Current);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(Freshness::Behind { ahead })
    }
}

async fn has_quorum(client: &Client) -> bool {
    match linearizable_read(client).await {
        Ok(()) => true,
        // A learner takes no linearizable read, but forgets a leader that it does not hear from.
        Err(error) if error.is("rpc not supported for learner") => {
            client.call(StatusRequest {}).await.is_ok_and(|status| status.leader != 0)
        }
        // A member checks permissions after the quorum has confirmed its leader.
        Err(error) => !(error.is_unavailable() || error.is_deadline()),
    }
}

/// The client URLs of the first other member that is found to be ahead.
async fn member_ahead(client: &Client, members: &[Member], limit: Duration) -> Option<Vec<String>> {
    let own = client.within(limit).call(StatusRequest {}).await.ok()?.header?;
    let ask = async |member: &Member| {
        let other = client.at(&member.client_urls).ok()?;
        is_ahead(&other, own, limit).await.then(|| member.client_urls.clone())
    };
    let others = members.iter().filter(|member| member.id != own.member_id);
    let mut answers = FuturesUnordered::from_iter(others.map(ask));
    while let Some(answer) = answers.next().await {
        if answer.is_some() {
            return answer;
        }
    }
    None
}

/// Whether `other` serves a linearizable read, or has a later revision than `own`.
async fn is_ahead(other: &Client, own: ResponseHeader, limit: Duration) -> bool {
    let read = async {
        match linearizable_read(&other.pinned_within(limit)).await {
            // The call for the status would wait for a member that is down.
            Err(error) if error.is_transport() => Err(error),
            read => Ok(read.is_ok()),
        }
    };
    let status = async { Ok(other.within(limit).call(StatusRequest {}).await.ok()) };
    let Ok((serves, Some(status))) = try_join(read, status).await else { return false };
    let header = status.header.unwrap_or_default();
    // Another cluster may have that address by now.
    header.cluster_id == own.cluster_id && (serves || header.revision > own.revision)
}

async fn linearizable_read(client: &Client) -> Result<(), Error> {
    client.call_method(QUORUM_PROBE, MemberListRequest { linearizable: true }).await.map(drop)
}
