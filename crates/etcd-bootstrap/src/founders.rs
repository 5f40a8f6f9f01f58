//! Keeps new members from founding a second cluster beside a running one.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use etcd_apply::Views;
use etcd_membership::{Member, MemberId};
use etcd_raft::{Identity, Membership};
use etcd_transport::Dialer;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::other_cluster::OtherCluster;
use crate::peer_client::{PeerCluster, VERSION_TIMEOUT, fetch_cluster, has_served};

/// The timeout for asking a peer while that delays the start (etcd: 1 s).
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before the peers are asked again.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a waiting member repeats its refusal in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The initial members of a cluster, as one of them sees them.
///
/// If one of them serves another cluster, the list was probably extended without `member add`, and the new members
/// would serve an empty store. A quorum may found a cluster without the rest, as in etcd, so a member asks three
/// times: before it stores its identity, before it serves clients, and then until all initial members have served.
pub struct Founders {
    identity: Identity,
    /// Empty if this member is not one of them.
    members: Vec<Member>,
    dialer: Dialer,
    /// The file with the cluster that has caused a refusal.
    note: PathBuf,
    /// Whether [`Founders::check`] has passed. Until then the state may lack committed keys.
    is_checked: AtomicBool,
}

/// A peer, and its cluster if it has responded.
type Answer<'m> = (&'m Member, Option<PeerCluster>);

impl Founders {
    pub(crate) fn new(
        identity: Identity,
        initial_members: Option<&Membership>,
        dialer: &Dialer,
        member_directory: &Path,
    ) -> Founders {
        let members = initial_members.into_iter().flat_map(|it| &it.members);
        let members = members.map(|(id, member)| Member::unstarted(*id, member.peer_urls.clone()));
        Founders {
            identity,
            members: members.collect(),
            dialer: dialer.clone(),
            note: OtherCluster::path(member_directory),
            is_checked: AtomicBool::new(false),
        }
    }

    /// Asks the initial members that have never served. Call it once this member has a quorum and has caught up,
    /// before it serves clients.
    ///
    /// # Errors
    /// `Configuration` if one of them serves another cluster, and no key was ever written to this one.
    pub fn check<'a>(&'a self, views: &'a Views) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if is_empty(views)
                && let Some(other) = self.find_among(&self.absent(views), START_TIMEOUT).await
                && is_empty(views)
            {
                return Err(self.refuse(&other).await);
            }
            OtherCluster::forget(self.note.clone()).await;
            self.is_checked.store(true, Relaxed);
            Ok(())
        })
    }

    /// Repeats a passed [`Founders::check`] until all initial members have served, and completes with its error. A
    /// cluster that has keys only logs it, since that cluster may be the wanted one.
    pub fn watch<'a>(&'a self, views: &'a Views) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            loop {
                sleep(ASK_INTERVAL).await;
                if !self.is_checked.load(Relaxed) {
                    continue;
                }
                let absent = self.absent(views);
                if absent.is_empty() {
                    return pending().await;
                }
                let Some(other) = self.find_among(&absent, VERSION_TIMEOUT).await else { continue };
                if is_empty(views) {
                    return self.refuse(&other).await;
                }
                tracing::error!(
                    peer_urls = other.peer_urls.join(","),
                    remote_peer_cluster_id = other.id,
                    local_member_cluster_id = %self.identity.cluster,
                    "an initial member serves another cluster, so clients may see two stores; stop the \
                     members of the cluster that you do not want, and add them to the other one"
                );
                return pending().await;
            }
        })
    }

    /// Waits while a peer serves another cluster, and returns the clusters that the peers have reported last. It does
    /// not fail, because the peer may be about to be replaced too.
    pub(crate) async fn wait_for_other_cluster(&self) -> Vec<PeerCluster> {
        let others = self.members.iter().filter(|member| member.id != self.identity.member);
        let others: Vec<&Member> = others.collect();
        let mut next_log = Instant::now();
        loop {
            let answers = self.ask(others.iter().copied(), START_TIMEOUT).await;
            let is_founded = answers.iter().flat_map(|(_, response)| response).any(|response| {
                response.cluster == self.identity.cluster && response.members.iter().any(has_served)
            });
            if !is_founded {
                if let Some(other) = self.find(&answers, START_TIMEOUT).await {
                    let error = self.refuse(&other).await;
                    if Instant::now() >= next_log {
                        tracing::error!(%error, "cluster ID mismatch; waiting for the other cluster to end");
                        next_log = Instant::now() + LOG_INTERVAL;
                    }
                    sleep(ASK_INTERVAL).await;
                    continue;
                }
                OtherCluster::forget(self.note.clone()).await;
            }
            return answers.into_iter().filter_map(|(_, response)| response).collect();
        }
    }

    /// Whether an earlier start has refused to serve.
    pub(crate) async fn has_refused(&self) -> bool {
        OtherCluster::load(self.note.clone()).await.is_some()
    }

    /// The other initial members that are still members, and have never served.
    fn absent(&self, views: &Views) -> Vec<Member> {
        let cluster = views.cluster();
        let members = self.members.iter().filter_map(|member| cluster.members.get(member.id));
        members.filter(|it| it.id != self.identity.member && !has_served(it)).cloned().collect()
    }

    async fn ask<'m>(
        &self,
        peers: impl Iterator<Item = &'m Member>,
        timeout: Duration,
    ) -> Vec<Answer<'m>> {
        let peers: Vec<&Member> = peers.collect();
        let requests: Vec<_> =
            peers.iter().map(|peer| fetch_cluster(&self.dialer, peer, timeout)).collect();
        let responses = join_all(requests).await;
        peers.into_iter().zip(responses.into_iter().map(Result::ok)).collect()
    }

    async fn find_among(&self, peers: &[Member], timeout: Duration) -> Option<OtherCluster> {
        self.find(&self.ask(peers.iter(), timeout).await, timeout).await
    }

    /// Finds another cluster that can serve. For a peer that does not respond, it uses the answer
    /// that an earlier refusal has saved.
    async fn find(&self, answers: &[Answer<'_>], timeout: Duration) -> Option<OtherCluster> {
        let noted = OtherCluster::load(self.note.clone()).await;
        for (peer, response) in answers {
            let other = match response {
                Some(response) if response.cluster == self.identity.cluster => None,
                Some(response) => Some(OtherCluster::reported_by(peer, response)),
                None => noted.clone().filter(|other| other.peer_urls == peer.peer_urls),
            };
            if let Some(other) = other
                && self.can_serve(&other, timeout).await
            {
                return Some(other);
            }
        }
        None
    }

    /// Whether the other cluster still has a quorum. A voter that does not respond counts if it is
    /// also one of our initial members, since it is expected back.
    ///
    /// It does not count if this member replaces one of the voters. The cluster is then being
    /// recreated, and the silent voters are starting like this one.
    async fn can_serve(&self, other: &OtherCluster, timeout: Duration) -> bool {
        let voters = other.voters.iter().map(|urls| Member::unstarted(MemberId(0), urls.clone()));
        let (replaced, voters): (Vec<Member>, Vec<Member>) =
            voters.partition(|voter| self.id_at(voter) == Some(self.identity.member));
        let answers = self.ask(voters.iter(), timeout).await;
        let left = answers.iter().filter(|(voter, response)| match response {
            Some(response) => response.cluster.to_string() == other.id,
            None => replaced.is_empty() && self.id_at(voter).is_some(),
        });
        left.count() > other.voters.len() / 2
    }

    /// The initial member that has a peer URL of `voter`.
    fn id_at(&self, voter: &Member) -> Option<MemberId> {
        let shares_url =
            |it: &&Member| it.peer_urls.iter().any(|url| voter.peer_urls.contains(url));
        self.members.iter().find(shares_url).map(|member| member.id)
    }

    /// Notes the other cluster, and returns the refusal.
    async fn refuse(&self, other: &OtherCluster) -> Error {
        other.save(self.note.clone()).await;
        Error::Configuration(format!(
            "refusing to bootstrap a second cluster: the initial member at {} serves the cluster {}, and \
             this member would serve the empty cluster {} beside it; to join that cluster, run \
             `etcdctl member add` there unless it lists this member, and start this member with an \
             empty data directory and --initial-cluster-state=existing; to replace that cluster, stop \
             its members and remove the file {}",
            other.peer_urls.join(","),
            other.id,
            self.identity.cluster,
            self.note.display()
        ))
    }
}

/// Whether no key was ever written.
fn is_empty(views: &Views) -> bool {
    views.mvcc.revision() <= 1
}
