//! Corruption checks: compares the hashes of all members' keys at the start, periodically, and after
//! compactions.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use etcd_apply::{Reply, Views};
use etcd_bootstrap::Error;
use etcd_membership::{ClusterId, MemberId};
use etcd_mvcc::KeyValueHash;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use etcd_raft::{Identity, RaftInternals};
use etcd_transport::Dialer;
use futures_util::future::{BoxFuture, join_all};
use prost::Message as _;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

/// The path at which members serve the hash of their keys.
const PATH: &str = "/members/hashkv";
/// The header with the cluster id of the requesting member.
const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
/// The timeout for the hash of another member (etcd: 7 s), beside twice the time of this member's own hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(7);
/// The maximum number of attempts of the initial check while the members are at different
/// revisions.
const INITIAL_CHECK_ATTEMPTS: usize = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// For how long a check without a majority asks members again that have not finished a compaction.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(30);
/// The member of an alarm if the hashes differ and none has a majority.
const UNKNOWN_MEMBER: MemberId = MemberId(0);

/// Compares this member's keys with the others'.
#[derive(Clone)]
pub struct CorruptionChecker {
    cluster: ClusterId,
    member: MemberId,
    views: Views,
    dialer: Dialer,
}

/// The hash that another member has returned.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct PeerHash {
    header: PeerHeader,
    #[serde(default)]
    hash: u32,
    #[serde(default)]
    compact_revision: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct PeerHeader {
    #[serde(default)]
    revision: i64,
}

/// Why a peer has returned no hash.
#[derive(Debug, thiserror::Error)]
enum HashError {
    /// The member has not applied the revision yet, or has compacted it.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unreachable(String),
}

/// A member, and its hash or the error.
type PeerResult = (MemberId, Result<PeerHash, HashError>);

impl CorruptionChecker {
    /// A checker that compares the keys in `views` with those of the other members.
    pub fn new(own: Identity, views: Views, dialer: Dialer) -> CorruptionChecker {
        CorruptionChecker { cluster: own.cluster, member: own.member, views, dialer }
    }

    /// Compares the keys of a restarted member with those of all others, after it has caught up and before it
    /// serves clients. Members that do not respond are ignored.
    ///
    /// # Errors
    /// Another member has different keys at the same revision.
    pub fn initial_check(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            tracing::info!("starting initial corruption check");
            for attempt in 1..=INITIAL_CHECK_ATTEMPTS {
                let (own, peers) = self.all_hashes().await?;
                self.ensure_hashes_match(&own, &peers)?;
                let uncompared = peers.iter().filter(|(_, result)| !is_comparable(&own, result));
                if uncompared.clone().next().is_none() {
                    tracing::info!("initial corruption checking passed; no corruption");
                    return Ok(());
                }
                let is_transient =
                    |(_, result): &PeerResult| !matches!(result, Err(HashError::Unreachable(_)));
                if attempt < INITIAL_CHECK_ATTEMPTS && uncompared.clone().any(is_transient) {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                for (peer, result) in uncompared {
                    let reason = match result {
                        Ok(hash) => format!("it was compacted at {}", hash.compact_revision),
                        Err(error) => error.to_string(),
                    };
                    tracing::warn!(
                        remote_peer_id = %peer, revision = own.hash_revision, reason,
                        "initial corruption check could not compare the keys with a remote peer's");
                }
                break;
            }
            Ok(())
        })
    }

    fn ensure_hashes_match(&self, own: &KeyValueHash, peers: &[PeerResult]) -> Result<(), Error> {
        let mut differing = Vec::new();
        for (peer, result) in peers {
            if let Ok(hash) = result
                && hash.compact_revision == own.compact_revision
                && hash.hash != own.hash
            {
                tracing::warn!(
                    remote_peer_id = %peer, local_hash = own.hash, remote_hash = hash.hash,
                    revision = own.hash_revision, "found different hash values from remote peer");
                differing.push(peer.to_string());
            }
        }
        if differing.is_empty() {
            return Ok(());
        }
        Err(Error::Data(format!(
            "{} found data inconsistency with peers: its keys at revision {} are not those of {}: \
             find out which are right, then start the wrong member with an empty data directory",
            self.member,
            own.hash_revision,
            differing.join(", ")
        )))
    }

    /// While this member is the leader, compares the keys of all members every `period`.
    pub fn check_periodically(
        self,
        raft: RaftInternals<Reply>,
        period: Duration,
        timeout: Duration,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(period).await;
                if !raft.status().is_leader() {
                    continue;
                }
                match self.find_corrupt(&raft, timeout).await {
                    Ok(None) => {}
                    Ok(Some(member)) => self.raise_alarm(&raft, member, timeout).await,
                    Err(error) => tracing::warn!(error, "failed to check for corruption"),
                }
            }
        })
    }

    /// Returns the first member whose hash or revisions are inconsistent with the leader's.
    async fn find_corrupt(
        &self,
        raft: &RaftInternals<Reply>,
        timeout: Duration,
    ) -> Result<Option<MemberId>, String> {
        let (before, peers) = self.all_hashes().await.map_err(|error| error.to_string())?;
        raft.wait_for_read_index(Instant::now() + timeout)
            .await
            .map_err(|error| error.to_string())?;
        let after = self.own_hash().await.map_err(|error| error.to_string())?;
        let revision = self.views.mvcc.revision();
        let same_store = |hash: &KeyValueHash| (hash.hash_revision, hash.compact_revision);
        if same_store(&before) == same_store(&after) && before.hash != after.hash {
            return Ok(Some(self.member));
        }
        let responses = peers.iter().filter_map(|(id, result)| Some((*id, result.as_ref().ok()?)));
        let corrupt = responses.clone().find(|(_, hash)| {
            hash.header.revision > revision
                || hash.compact_revision > after.compact_revision
                || (hash.compact_revision == before.compact_revision && hash.hash != before.hash)
        });
        let checked = responses.count();
        tracing::info!(number_of_peers_checked = checked, "finished peer corruption check");
        Ok(corrupt.map(|(id, _)| id))
    }

    /// While this member is the leader, compares the hashes that compactions have computed, every `period`.
    pub fn check_compactions(
        self,
        raft: RaftInternals<Reply>,
        period: Duration,
        timeout: Duration,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // The last revision at which the hashes of all members were equal.
            let mut checked = 0;
            loop {
                tokio::time::sleep(period).await;
                if !raft.status().is_leader() {
                    continue;
                }
                let hashes = self.views.mvcc.compaction_hashes();
                let mut number = 0;
                for own in hashes.iter().take_while(|hash| hash.hash_revision > checked) {
                    let fetch = || self.fetch_hashes(own.hash_revision, HASH_TIMEOUT);
                    let peers = fetch_until_majority(self.member, own, fetch).await;
                    number += 1;
                    match self.compare_compaction(&raft, own, &peers, timeout).await {
                        Comparison::Equal => {
                            checked = own.hash_revision;
                            break;
                        }
                        // The next round compares this revision again, and repeats the alarm.
                        Comparison::Unequal => break,
                        Comparison::Incomplete => {}
                    }
                }
                tracing::info!(
                    number_of_hashes_checked = number,
                    number_of_hashes = hashes.len(),
                    "finished compaction hash check"
                );
            }
        })
    }

    /// Raises an alarm for each member whose hash differs from that of the majority.
    async fn compare_compaction(
        &self,
        raft: &RaftInternals<Reply>,
        own: &KeyValueHash,
        peers: &[PeerResult],
        timeout: Duration,
    ) -> Comparison {
        let (corrupt, is_complete) = minority(self.member, own, peers);
        for member in &corrupt {
            tracing::error!(%member, revision = own.hash_revision, "compaction hash mismatch");
            self.raise_alarm(raft, *member, timeout).await;
        }
        match is_complete {
            _ if !corrupt.is_empty() => Comparison::Unequal,
            true => Comparison::Equal,
            false => Comparison::Incomplete,
        }
    }

    async fn raise_alarm(&self, raft: &RaftInternals<Reply>, member: MemberId, timeout: Duration) {
        tracing::warn!(corrupted_peer_id = %member, "found corruption; raising an alarm");
        let alarm = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: member.0,
            alarm: AlarmType::Corrupt as i32,
        };
        let command = InternalRaftRequest { alarm: Some(alarm), ..Default::default() };
        let command = Bytes::from(command.encode_to_vec());
        if let Err(error) = raft.propose(command, Instant::now() + timeout).await {
            tracing::warn!(%error, "the alarm could not be raised");
        }
    }

    /// Hashes the current revision, and asks the other members for their hashes of it.
    async fn all_hashes(&self) -> Result<(KeyValueHash, Vec<PeerResult>), Error> {
        let started = Instant::now();
        let own = self.own_hash().await?;
        let timeout = HASH_TIMEOUT + 2 * started.elapsed();
        Ok((own, self.fetch_hashes(own.hash_revision, timeout).await))
    }

    async fn own_hash(&self) -> Result<KeyValueHash, Error> {
        let mvcc = self.views.mvcc.clone();
        let hash = tokio::task::spawn_blocking(move || mvcc.hash_now()).await;
        let hash = hash.expect("hashing does not panic and is not cancelled");
        hash.map_err(|error| Error::Data(format!("cannot hash the keys: {error}")))
    }

    /// Asks all other members for their hashes at `revision`.
    async fn fetch_hashes(&self, revision: i64, timeout: Duration) -> Vec<PeerResult> {
        let cluster = self.views.cluster();
        let peers = cluster.members.iter().filter(|peer| peer.id != self.member);
        let hashes = peers.map(|peer| async move {
            let mut result = Err(HashError::Unreachable("it has no peer URL".to_owned()));
            for url in &peer.peer_urls {
                result = self.fetch_hash(url, revision, timeout).await;
                if result.is_ok() {
                    break;
                }
            }
            (peer.id, result)
        });
        join_all(Vec::from_iter(hashes)).await
    }

    async fn fetch_hash(
        &self,
        url: &str,
        revision: i64,
        timeout: Duration,
    ) -> Result<PeerHash, HashError> {
        let cluster = HeaderValue::from_str(&self.cluster.to_string());
        let cluster = cluster.expect("an id is hexadecimal");
        let headers = HeaderMap::from_iter([(CLUSTER_ID, cluster)]);
        let body = Bytes::from(json!({ "revision": revision }).to_string());
        let response = self.dialer.get_with(url, PATH, headers, body, timeout).await;
        let response = response.map_err(|error| HashError::Unreachable(error.to_string()))?;
        if !response.status().is_success() {
            let text = String::from_utf8_lossy(response.body());
            return Err(HashError::Refused(format!("{} {}", response.status(), text.trim())));
        }
        let result = serde_json::from_slice(response.body());
        result.map_err(|error| HashError::Refused(format!("invalid hash response: {error}")))
    }
}

/// The result of comparing the hashes of one compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Unequal,
    /// Equal on all members that responded, but not all did.
    Incomplete,
}

/// Whether a peer's hash is conclusive. Hashes at different compact revisions may differ although
/// the keys are the same.
fn is_comparable(own: &KeyValueHash, result: &Result<PeerHash, HashError>) -> bool {
    result
        .as_ref()
        .is_ok_and(|hash| hash.hash == own.hash || hash.compact_revision == own.compact_revision)
}

/// Fetches the hashes of a compaction. Members finish it at different times, so this asks again
/// while one that is still compacting could decide which hash is right.
async fn fetch_until_majority<F: Future<Output = Vec<PeerResult>>>(
    local: MemberId,
    own: &KeyValueHash,
    fetch: impl Fn() -> F,
) -> Vec<PeerResult> {
    let (deadline, mut pause) = (Instant::now() + MAJORITY_TIMEOUT, RETRY_PAUSE);
    let is_final = |(_, result): &PeerResult| {
        result.as_ref().is_ok_and(|hash| hash.compact_revision == own.compact_revision)
    };
    let may_be_compacting =
        |peer: &PeerResult| !is_final(peer) && !matches!(peer.1, Err(HashError::Unreachable(_)));
    let mut peers = fetch().await;
    while minority(local, own, &peers).0 == [UNKNOWN_MEMBER]
        && peers.iter().any(may_be_compacting)
        && Instant::now() < deadline
    {
        // A member that is still compacting hashes all its keys for each answer, so back off.
        tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
        pause *= 2;
        for answer in fetch().await {
            let is_outdated = |peer: &&mut PeerResult| peer.0 == answer.0 && !is_final(peer);
            if let Some(peer) = peers.iter_mut().find(is_outdated) {
                *peer = answer;
            }
        }
    }
    peers
}

/// Returns the members whose hash differs from the majority's, and whether all members were
/// compared. Without a majority it returns [`UNKNOWN_MEMBER`].
fn minority(local: MemberId, own: &KeyValueHash, peers: &[PeerResult]) -> (Vec<MemberId>, bool) {
    let mut by_hash = BTreeMap::from([(own.hash, vec![local])]);
    let mut compared = 0;
    for (id, result) in peers {
        if let Ok(hash) = result
            && hash.compact_revision == own.compact_revision
        {
            by_hash.entry(hash.hash).or_default().push(*id);
            compared += 1;
        }
    }
    let is_complete = compared == peers.len();
    if by_hash.len() == 1 {
        return (Vec::new(), is_complete);
    }
    // More than half of all members, including this one.
    let quorum = peers.len().div_ceil(2) + 1;
    let majority = by_hash.iter().find(|(_, members)| members.len() >= quorum);
    let majority = majority.map(|(hash, _)| *hash);
    let Some(majority) = majority else { return (vec![UNKNOWN_MEMBER], is_complete) };
    let others = by_hash.into_iter().filter(|(hash, _)| *hash != majority);
    (others.flat_map(|(_, members)| members).collect(), is_complete)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use super::*;

    fn hash(hash: u32, compact_revision: i64) -> KeyValueHash {
        KeyValueHash { hash, compact_revision, hash_revision: 9 }
    }

    fn result(id: u64, hash: u32, compact_revision: i64) -> PeerResult {
        let header = PeerHeader { revision: 9 };
        (MemberId(id), Ok(PeerHash { header, hash, compact_revision }))
    }

    fn down(id: u64) -> PeerResult {
        (MemberId(id), Err(HashError::Unreachable("no answer".to_owned())))
    }

    fn corrupt_ids(peers: &[PeerResult]) -> (Vec<u64>, bool) {
        let (members, is_complete) = minority(MemberId(1), &hash(7, 5), peers);
        (members.into_iter().map(|member| member.0).collect(), is_complete)
    }

    #[test]
    fn members_that_differ_from_the_majority_are_corrupt() {
        assert_eq!(corrupt_ids(&[result(2, 7, 5), result(3, 7, 5)]), (vec![], true));
        assert_eq!(corrupt_ids(&[result(2, 7, 5), result(3, 8, 5)]), (vec![3], true));
        assert_eq!(corrupt_ids(&[result(2, 8, 5), result(3, 8, 5)]), (vec![1], true));
    }

    #[test]
    fn without_a_majority_the_corrupt_member_is_unknown() {
        assert_eq!(corrupt_ids(&[result(2, 8, 5)]), (vec![0], true));
        assert_eq!(corrupt_ids(&[result(2, 8, 5), result(3, 9, 5)]), (vec![0], true));
    }

    /// The corrupt members, if member 2 differs and then stops, and member 3 answers `first` three times.
    async fn corrupt_after(first: fn() -> PeerResult) -> Vec<u64> {
        let asked = Cell::new(0);
        let fetch = || {
            let attempt = asked.replace(asked.get() + 1);
            let second = if attempt == 0 { result(2, 8, 5) } else { down(2) };
            ready(vec![second, if attempt < 3 { first() } else { result(3, 7, 5) }])
        };
        corrupt_ids(&fetch_until_majority(MemberId(1), &hash(7, 5), fetch).await).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_is_still_compacting_breaks_a_tie() {
        assert_eq!(corrupt_after(|| result(3, 9, 9)).await, [2]);
        let behind = || (MemberId(3), Err(HashError::Refused("future revision".to_owned())));
        assert_eq!(corrupt_after(behind).await, [2]);
        assert_eq!(corrupt_after(|| down(3)).await, [0]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_majority_ends() {
        let fetch = || ready(vec![result(2, 8, 5), result(3, 9, 9)]);
        let started = Instant::now();
        let peers = fetch_until_majority(MemberId(1), &hash(7, 5), fetch).await;
        assert_eq!((corrupt_ids(&peers).0, started.elapsed()), (vec![0], MAJORITY_TIMEOUT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_was_unreachable_once_still_counts() {
        let is_first = Cell::new(true);
        let fetch = || {
            let fourth = if is_first.replace(false) { down(4) } else { result(4, 7, 5) };
            ready(vec![result(2, 7, 5), result(3, 8, 5), fourth, result(5, 9, 9)])
        };
        let peers = fetch_until_majority(MemberId(1), &hash(7, 5), fetch).await;
        assert_eq!(corrupt_ids(&peers).0, [3]);
    }

    #[test]
    fn members_without_a_comparable_hash_are_ignored() {
        assert_eq!(corrupt_ids(&[down(2), result(3, 7, 5)]), (vec![], false));
        assert_eq!(corrupt_ids(&[result(2, 8, 4), result(3, 7, 5)]), (vec![], false));
    }
}
