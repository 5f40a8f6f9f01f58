//! What the adapter assumes of openraft. Member 1 of three runs with the real log, on a paused clock.

use std::io;
use std::sync::Arc;

use etcd_storage::Log;
use futures_util::Stream;
use openraft::errors::{ClientWriteError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{SnapshotResponse, TransferLeaderResponse, VoteResponse};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder};
use openraft::{RaftNetworkFactory, RaftNetworkV2, ServerState};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::*;
use crate::log::records::{membership_operation, write};
use crate::log::store::LogStore;
use crate::runtime::first_error::FirstError;
use crate::runtime::tasks::Tasks;
use crate::types::openraft_types::{
    AppendEntriesRequest, AppendResult, Commands, Node, StoredMembership,
};
use crate::{Membership, RaftMember};

const SECOND: Duration = Duration::from_secs(1);
const TIMING: Timing = Timing {
    heartbeat_interval: Duration::from_millis(100),
    election_timeout: SECOND,
    pre_vote: true,
};

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, ()>;
type Sent<T> = Result<T, RPCError<TypeConfig>>;

struct Member {
    raft: Raft<TypeConfig, NoState>,
    others: Others,
    is_disk_stalled: watch::Sender<bool>,
    _directory: tempfile::TempDir,
}

impl Member {
    async fn start() -> Member {
        let directory = tempfile::tempdir().unwrap();
        let (sender, mut writes) = mpsc::unbounded_channel();
        let submit = move |operations, done| drop(sender.send((operations, done)));
        let (log, mut files) = Log::open_simulated(directory.path(), submit).unwrap();
        let (is_disk_stalled, mut stalled) = watch::channel(false);
        tokio::spawn(async move {
            while let Some((operations, done)) = writes.recv().await {
                drop(stalled.wait_for(|is_stalled| !is_stalled).await);
                let written = files.write(operations);
                if let Some(done) = done {
                    done(written);
                }
            }
        });
        let members = (1..=3).map(|id| (MemberId(id), RaftMember::default())).collect();
        let membership = Membership { position: Position { term: 0, index: 1 }, members };
        write(&log, vec![membership_operation(&membership)]).await.unwrap();
        let tasks = Tasks::simulated(Arc::new(|work| work()));
        let log = LogStore::open(log, FirstError::default(), &tasks).unwrap();
        let (config, others) = (config(TIMING).validate().unwrap(), Others::default());
        let raft = Raft::new(1, config.into(), others.clone(), log, NoState).await.unwrap();
        Member { raft, others, is_disk_stalled, _directory: directory }
    }

    /// It leads in term 1.
    async fn leader() -> Member {
        let member = Member::start().await;
        member.raft.trigger().elect(false).await.unwrap();
        member.sent().await;
        assert!(member.raft.is_leader());
        member
    }

    /// It follows member 2 in term 1.
    async fn follower() -> Member {
        let member = Member::start().await;
        assert!(member.heartbeat(1, 2).await);
        member
    }

    async fn heartbeat(&self, term: u64, leader: u64) -> bool {
        let vote = Vote::new_committed(term, leader);
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        self.raft.append_entries(request).await.unwrap().is_ok()
    }

    async fn state(&self) -> (Vote, Option<LogId>) {
        self.raft.with_raft_state(vote_and_last_log_id).await.unwrap()
    }

    /// The kinds of messages that the member has sent, once it rests. The paused clock advances only then.
    async fn sent(&self) -> Vec<&'static str> {
        sleep(SECOND).await;
        let mut sent = std::mem::take(&mut *self.others.0.lock());
        sent.dedup();
        sent
    }

    fn metrics(&self) -> openraft::RaftMetrics<TypeConfig> {
        use openraft::async_runtime::watch::WatchReceiver as _;
        self.raft.metrics().borrow_watched().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn the_metrics_show_the_members_once_openraft_has_answered_a_call() {
    let member = Member::start().await;
    member.state().await;
    assert_eq!(member.metrics().membership_config.voter_ids().count(), 3);
}

#[tokio::test(start_paused = true)]
async fn openraft_neither_campaigns_nor_sends_heartbeats_nor_steps_down_by_itself() {
    let members = [Member::start().await, Member::follower().await, Member::leader().await];
    sleep(SECOND * 3600).await;
    for member in &members {
        assert_eq!(member.sent().await, [""; 0]);
    }
    members[2].raft.client_write(Commands(Default::default())).await.expect("the lease lasts");
}

#[tokio::test(start_paused = true)]
async fn pre_votes_are_sent_only_after_a_transfer_has_ended_the_lease() {
    let member = Member::follower().await;
    member.raft.trigger().elect(true).await.unwrap();
    assert_eq!(member.sent().await, [""; 0]);
    ask_for_pre_votes(&member.raft, member.state().await.0).await.unwrap();
    assert_eq!(member.sent().await[..2], ["pre-vote", "vote"]);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_counts_only_for_the_vote_that_it_names() {
    let member = Member::follower().await;
    let (old, _) = member.state().await;
    assert!(member.heartbeat(2, 3).await);
    take_over(&member.raft, old, 1, None).await.unwrap();
    assert_eq!(member.sent().await, [""; 0]);
    take_over(&member.raft, member.state().await.0, 1, None).await.unwrap();
    assert_eq!(member.sent().await[0], "vote after a transfer");
}

#[tokio::test(start_paused = true)]
async fn a_candidate_handles_nothing_and_shows_nothing_until_its_vote_is_on_disk() {
    let member = Member::start().await;
    member.is_disk_stalled.send_replace(true);
    member.raft.trigger().elect(false).await.unwrap();
    assert_eq!((member.sent().await.len(), member.metrics().vote.leader_id.term), (0, 0));
    timeout(SECOND, member.state()).await.expect_err("it waits for the disk");
    member.is_disk_stalled.send_replace(false);
    assert_eq!(member.state().await.0.leader_id.term, 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_abstains_grants_no_vote_in_that_term_but_follows_its_leader() {
    let member = Member::leader().await;
    abstain(&member.raft, 2).await.unwrap();
    member.sent().await;
    assert_eq!(member.metrics().state, ServerState::Follower);
    let (vote, last) = member.state().await;
    let request = VoteRequest::new(Vote::new(2, 3), last);
    assert_eq!(vote_for(&member.raft, vote, request).await.unwrap(), Vote::new(2, NOBODY));
    assert!(member.heartbeat(2, 3).await);
    abstain(&member.raft, 2).await.unwrap();
    assert_eq!(member.state().await.0, Vote::new_committed(2, 3), "it is in that term already");
}

#[tokio::test(start_paused = true)]
async fn a_vote_request_overrides_only_the_lease_that_it_names() {
    let member = Member::follower().await;
    let (vote, last) = member.state().await;
    let request = || VoteRequest::new(Vote::new(2, 3), last);
    assert_eq!(vote_for(&member.raft, Vote::new(1, 3), request()).await.unwrap(), vote);
    assert_eq!(vote_for(&member.raft, vote, request()).await.unwrap(), Vote::new(2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_stops_writes_and_heartbeats_until_the_leader_campaigns_again() {
    let member = Member::leader().await;
    member.raft.trigger().transfer_leader(2).await.unwrap();
    member.sent().await;
    sleep(SECOND * 60).await;
    member.raft.trigger().heartbeat().await.unwrap();
    member.raft.trigger().elect(false).await.unwrap();
    assert_eq!(member.sent().await, [""; 0]);
    let write = || member.raft.client_write(Commands(Default::default()));
    let refusal = write().await.expect_err("a transfer").into_api_error();
    assert!(matches!(refusal, Some(ClientWriteError::ForwardToLeader(_))));
    campaign_again(&member.raft, 1, 2).await.unwrap();
    member.sent().await;
    write().await.expect("it leads again");
    campaign_again(&member.raft, 1, 2).await.unwrap();
    assert_eq!(member.state().await.0, Vote::new_committed(3, 1), "term 1 has ended");
}

#[tokio::test(start_paused = true)]
async fn a_leader_commits_without_its_disk_and_counts_itself_only_after_its_sync() {
    let member = Member::leader().await;
    let synced = || member.metrics().replication.unwrap()[&1];
    let before = synced();
    member.is_disk_stalled.send_replace(true);
    let written = member.raft.client_write(Commands(Default::default())).await.unwrap().log_id;
    member.sent().await;
    assert_eq!((member.metrics().local_committed, synced()), (Some(written), before));
    member.is_disk_stalled.send_replace(false);
    member.sent().await;
    assert_eq!(synced(), Some(written));
}

/// The other members. They accept everything, and note the kind of each message.
#[derive(Clone, Default)]
struct Others(Arc<Mutex<Vec<&'static str>>>);

impl RaftNetworkFactory<TypeConfig> for Others {
    type Network = Others;

    async fn new_client(&mut self, _: u64, _: &Node) -> Others {
        self.clone()
    }
}

impl RaftNetworkV2<TypeConfig> for Others {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest,
        _: RPCOption,
    ) -> Sent<AppendResult> {
        self.0.lock().push("append");
        Ok(Ok(request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Sent<VoteResponse<TypeConfig>> {
        let is_transfer = request.leadership_transfer_from.is_some();
        self.0.lock().push(if is_transfer { "vote after a transfer" } else { "vote" });
        Ok(VoteResponse::new(request.vote, None, true))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Sent<VoteResponse<TypeConfig>> {
        self.0.lock().push("pre-vote");
        Ok(VoteResponse::new(request.vote, None, true))
    }

    async fn transfer_leader(
        &mut self,
        _: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Sent<TransferLeaderResponse<TypeConfig>> {
        Ok(Ok(()))
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Err(StreamingError::Closed(cancel.await))
    }
}

struct NoState;

impl RaftStateMachine<TypeConfig> for NoState {
    type SnapshotData = ();
    type SnapshotBuilder = NoState;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(Default::default())
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        while let Some(entry) = entries.next().await {
            entry?.1.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> NoState {
        NoState
    }

    async fn install_snapshot(
        &mut self,
        _: &crate::types::openraft_types::SnapshotMeta,
        (): (),
    ) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<TypeConfig> for NoState {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
