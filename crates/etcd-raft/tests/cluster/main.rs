//! Three members in one process, with real connections, logs and states.

mod duties;
mod example;
mod installs;
mod membership;
mod register;

use std::cell::Cell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use etcd_membership::ClusterId;
use etcd_raft::{ProposeError, ReadError, TransferError};
use etcd_storage::{Storage, Table};
use installs::Installs;
use register::{Cluster, Member, default_deadline, leader};
use tokio::sync::mpsc;
use tokio::time::Instant;

fn command(number: usize) -> Bytes {
    Bytes::from(format!("command {number}"))
}

async fn start_with_stable_leader() -> (Cluster, Vec<Member>) {
    let cluster = Cluster::of(3).await;
    let members = cluster.start_all().await;
    leader(&members).await;
    (cluster, members)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_proposed_anywhere_is_applied_everywhere_in_one_order() {
    let (_cluster, members) = start_with_stable_leader().await;
    let mut replies = Vec::new();
    for number in 0..30 {
        let member = &members[number % 3];
        replies
            .push(member.raft.propose(command(number), default_deadline()).await.expect("applied"));
    }
    assert_eq!(replies, (0..30).collect::<Vec<_>>());
    for member in &members {
        member.catch_up().await;
        assert_eq!(member.commands(), (0..30).map(command).collect::<Vec<_>>());
    }
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_callers_at_once_each_get_the_reply_to_their_own_command() {
    let (_cluster, members) = start_with_stable_leader().await;
    let mut callers = tokio::task::JoinSet::new();
    for number in 0..2000 {
        let raft = members[number % 3].raft.clone();
        callers.spawn(
            async move { (number, raft.propose(command(number), default_deadline()).await) },
        );
    }
    let mut placed = vec![None; 2000];
    while let Some(done) = callers.join_next().await {
        let (number, reply) = done.expect("no panic");
        placed[usize::try_from(reply.expect("applied")).expect("a place")] = Some(command(number));
    }
    let expected: Vec<_> = placed.into_iter().map(|c| c.expect("each place once")).collect();
    for member in &members {
        member.catch_up().await;
        assert_eq!(member.commands(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_batches_of_the_leader_do_not_starve_a_follower() {
    // More than can be in flight, so some always wait.
    const CALLERS: u64 = 64;
    const ROUNDS: u64 = 8;
    let (_cluster, members) = start_with_stable_leader().await;
    let at = leader(&members).await;
    let (full_batch, deadline) =
        (Bytes::from(vec![0; (512 << 10) + 1]), Instant::now() + Duration::from_secs(600));
    let (applied, mut first_applied) = mpsc::unbounded_channel();
    let mut callers = tokio::task::JoinSet::new();
    for _ in 0..CALLERS {
        let (raft, command, applied) =
            (members[at].raft.clone(), full_batch.clone(), applied.clone());
        callers.spawn(async move {
            for _ in 0..ROUNDS {
                let _ = applied.send(raft.propose(command.clone(), deadline).await);
            }
        });
    }
    first_applied.recv().await.expect("a reply").expect("applied");
    let earlier = members[(at + 1) % 3].raft.propose(command(0), deadline).await.expect("applied");
    assert!(earlier < CALLERS * (ROUNDS - 1), "it followed {earlier} commands of the leader");
    callers.shutdown().await;
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_before_a_built_one_is_in_the_state_or_pending() {
    let (_cluster, members) = start_with_stable_leader().await;
    let at = leader(&members).await;
    let mut callers = tokio::task::JoinSet::new();
    for client in 0..12 {
        let raft = members[client % 3].raft.clone();
        callers.spawn(async move {
            for number in (client..).step_by(12) {
                raft.propose(command(number), default_deadline()).await.expect("applied");
            }
        });
    }
    let mut rounds_with_unapplied = 0;
    for round in 0..10_000 {
        let storage = members[at].storage.clone();
        let built = Bytes::from(format!("built {round}"));
        let commands = vec![built.clone()];
        let (sender, seen) = tokio::sync::oneshot::channel();
        let build = move |pending: &[Bytes]| {
            sender.send((count(&storage), pending.to_vec())).expect("the test waits");
            commands
        };
        let proposed = members[at].raft.propose_after_pending(|_| true, build, default_deadline());
        assert_eq!(proposed.await, Ok(1));
        let (applied, pending) = seen.await.expect("it was built");
        let before: Vec<_> =
            members[at].commands().into_iter().take_while(|it| *it != built).collect();
        assert!(before.ends_with(&pending) && pending.ends_with(&before[applied..]));
        rounds_with_unapplied += usize::from(applied < before.len());
        if rounds_with_unapplied == 5 {
            return;
        }
    }
    panic!("other commands waited for the built ones");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_builds_commands_and_it_may_build_none() {
    let (_cluster, members) = start_with_stable_leader().await;
    let at = leader(&members).await;
    let none = members[at].raft.propose_after_pending(|_| true, |_| Vec::new(), default_deadline());
    assert_eq!(none.await, Ok(0));
    let follower = &members[(at + 1) % 3].raft;
    let never = |_: &[Bytes]| panic!("it does not lead");
    let refused = follower.propose_after_pending(|_| true, never, default_deadline());
    assert_eq!(refused.await, Err(ProposeError::Dropped));
}

/// How many commands were applied.
fn count(storage: &Storage) -> usize {
    let mut count = 0;
    let scanned = storage.scan(Table::Key, b""..b"", |_, _| {
        count += 1;
        std::ops::ControlFlow::Continue(())
    });
    scanned.expect("a readable state");
    count
}

/// Like a delete of a million keys. The callers have a single thread here.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_command_that_is_applied_for_long_keeps_no_other_caller_waiting() {
    let mut cluster = Cluster::of(1).await;
    let (begin, mut started) = mpsc::unbounded_channel();
    let (end, ended) = std::sync::mpsc::channel();
    let ended = Mutex::new(ended);
    cluster.on_apply = Arc::new(move |_| {
        let ended = ended.lock().expect("nobody panicked with it");
        begin.send(()).expect("the test goes on");
        ended.recv_timeout(Duration::from_secs(60)).expect("another caller comes to its turn");
    });
    let members = cluster.start_all().await;
    let raft = members[0].raft.clone();
    // A command of odd length is not brief.
    let proposed = tokio::spawn(async move { raft.propose(command(7), default_deadline()).await });
    started.recv().await.expect("it is applied");
    tokio::spawn(async move { end.send(()).expect("it is waited for") });
    assert_eq!(proposed.await.expect("no panic"), Ok(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_the_restart_of_every_member() {
    let cluster = Cluster::of(3).await;
    let mut expected = Vec::new();
    for round in 0..3 {
        let members = cluster.start_all().await;
        for number in 0..10 {
            let command = command(round * 100 + number);
            members[number % 3]
                .raft
                .propose(command.clone(), default_deadline())
                .await
                .expect("applied");
            expected.push(command);
        }
        for member in members {
            member.stop().await;
        }
    }
    let members = cluster.start_all().await;
    for member in &members {
        member.catch_up().await;
        assert_eq!(member.commands(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_followers_go_on_when_the_leader_stops() {
    let cluster = Cluster::of(3).await;
    let mut members = cluster.start_all().await;
    let place = leader(&members).await;
    members[place].raft.propose(command(1), default_deadline()).await.expect("applied");
    let stopped = members.remove(place);
    let number = usize::try_from(stopped.id.0 - 1).expect("a place");
    stopped.stop().await;
    // A proposal that was sent to the stopped leader has an unknown result.
    leader(&members).await;
    members[0].raft.propose(command(2), default_deadline()).await.expect("applied by the others");
    let back = cluster.start(number).await;
    back.catch_up().await;
    assert_eq!(back.commands(), vec![command(1), command(2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_behind_the_kept_log_comes_back_by_a_snapshot() {
    let mut cluster = Cluster::of(3).await;
    cluster.snapshot_entries = 10;
    cluster.catch_up_entries = 2;
    let mut members = cluster.start_all().await;
    let place = (leader(&members).await + 1) % 3;
    let away = members.remove(place);
    let number = usize::try_from(away.id.0 - 1).expect("a place");
    away.stop().await;
    let mut expected = Vec::new();
    for number in 0..200 {
        // One entry each: nothing else is waiting.
        members[0].raft.propose(command(number), default_deadline()).await.expect("applied");
        expected.push(command(number));
    }
    let back = cluster.start(number).await;
    // If the snapshot includes this command, the call must fail before its deadline.
    let late = Instant::now() + Duration::from_secs(3600);
    let proposing =
        tokio::time::timeout_at(default_deadline(), back.raft.propose(command(200), late));
    let proposed = proposing.await.expect("an answer");
    assert!(matches!(proposed, Ok(200) | Err(ProposeError::Unknown)), "{proposed:?}");
    expected.push(command(200));
    back.catch_up().await;
    assert_eq!(back.commands(), expected);
    // The installed snapshot survives a restart.
    back.stop().await;
    let back = cluster.start(number).await;
    back.catch_up().await;
    assert_eq!(back.commands(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_takes_long_to_install_is_not_followed_by_another() {
    let mut cluster = Cluster::of(3).await;
    cluster.snapshot_entries = 10;
    cluster.catch_up_entries = 2;
    let installs = Installs::default();
    let noted = installs.clone();
    cluster.on_install = Arc::new(move || noted.record());
    let mut members = cluster.start_all().await;
    let away = members.remove((leader(&members).await + 1) % 3);
    let number = usize::try_from(away.id.0 - 1).expect("a place");
    away.stop().await;
    let leader = &members[leader(&members).await];
    let mut expected = Vec::new();
    fill_log_until(leader, &mut expected, 100).await;
    let held_up = installs.block();
    let back = cluster.start(number).await;
    let limit = default_deadline();
    while installs.started() == 0 {
        assert!(Instant::now() < limit, "no snapshot came");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Without a pin the leader would keep only two of these entries.
    for _ in 0..100 {
        propose_next(leader, &mut expected).await;
    }
    drop(held_up);
    back.catch_up().await;
    assert_eq!(back.commands(), expected);
    assert_eq!(installs.started(), 1);
    // The pin ends when the member has caught up.
    let last = expected.len() as u64;
    fill_log_until(leader, &mut expected, last).await;
}

/// Proposes until the leader has purged all entries before this one.
async fn fill_log_until(leader: &Member, expected: &mut Vec<Bytes>, first: u64) {
    let first_kept = || leader.raft.log_stats().expect("a log").first;
    let (mut kept, mut limit) = (first_kept(), default_deadline());
    while kept <= first {
        assert!(Instant::now() < limit, "the log is not let go: {:?}", leader.raft.log_stats());
        propose_next(leader, expected).await;
        if first_kept() > kept {
            (kept, limit) = (first_kept(), default_deadline());
        }
    }
}

async fn propose_next(member: &Member, expected: &mut Vec<Bytes>) {
    let next = command(expected.len());
    member.raft.propose(next.clone(), default_deadline()).await.expect("applied");
    expected.push(next);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_nothing_is_accepted_and_nothing_is_confirmed() {
    let cluster = Cluster::of(3).await;
    let member = cluster.start(0).await;
    let deadline = Instant::now() + Duration::from_millis(300);
    let proposed = member.raft.propose(command(1), deadline).await;
    assert_eq!(proposed, Err(ProposeError::NotAccepted));
    let read = member.raft.wait_for_read_index(Instant::now() + Duration::from_millis(300)).await;
    assert_eq!(read, Err(ReadError::TimedOut));
    assert_eq!(member.raft.status().leader, None);
    // A proposal that was not accepted is not applied later.
    let other = cluster.start(1).await;
    other.raft.propose(command(2), default_deadline()).await.expect("two of three suffice");
    assert_eq!(other.commands(), vec![command(2)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_can_be_transferred() {
    let cluster = Cluster::of(3).await;
    let members = cluster.start_all().await;
    let old = leader(&members).await;
    members[old].raft.propose(command(1), default_deadline()).await.expect("applied");
    let target = members[old].raft.successor().expect("two others follow");
    members[old].raft.transfer_leader(target, default_deadline()).await.expect("handed over");
    let new = leader(&members).await;
    assert_eq!(members[new].id, target);
    let again = members[old].raft.transfer_leader(target, default_deadline()).await;
    assert_eq!(again, Err(TransferError::NotLeader));
    members[old].raft.propose(command(2), default_deadline()).await.expect("applied");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_remains_when_the_target_of_a_transfer_does_not_respond() {
    let cluster = Cluster::of(3).await;
    let mut members = cluster.start_all().await;
    let away = members.remove((leader(&members).await + 1) % 3);
    let target = away.id;
    away.stop().await;
    let old = &members[leader(&members).await].raft;
    let term = old.status().term;
    let moved = old.transfer_leader(target, default_deadline()).await;
    assert_eq!(moved, Err(TransferError::TimedOut));
    old.propose(command(1), default_deadline()).await.expect("applied");
    assert_eq!(old.status().term, term, "there was no election");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_with_a_complete_log_is_no_successor() {
    let cluster = Cluster::of(3).await;
    let mut members = cluster.start_all().await;
    for member in &members {
        member.catch_up().await;
    }
    let first = members.remove(leader(&members).await);
    members.sort_by_key(|member| member.id);
    members.pop().expect("two followers").stop().await;
    members.push(first);
    let at = leader(&members).await;
    let deadline = default_deadline();
    while members[at].raft.successor() != Some(members[1 - at].id) {
        members[at].raft.wait_for_read_index(deadline).await.expect("a live successor in time");
        assert!(Instant::now() < deadline, "the dead member remains the successor");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_another_cluster_is_refused() {
    let cluster = Cluster::of(3).await;
    let one = cluster.start(0).await;
    let two = cluster.start(1).await;
    let place = cluster.path(2);
    let stranger = cluster.start_in(2, &place, ClusterId(8)).await;
    one.raft.propose(command(1), default_deadline()).await.expect("two of three suffice");
    let deadline = Instant::now() + Duration::from_secs(2);
    assert!(stranger.raft.wait_for_read_index(deadline).await.is_err());
    assert_eq!(stranger.commands(), Vec::<Bytes>::new());
    two.raft.propose(command(2), default_deadline()).await.expect("undisturbed");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_fail_when_a_leader_becomes_known_and_not_when_one_is_lost() {
    let mut cluster = Cluster::of(2).await;
    cluster.election_timeout = Duration::from_millis(500);
    let mut members = cluster.start_all().await;
    let place = leader(&members).await;
    let follower = members.remove(1 - place);
    let lost = members.remove(0);
    lost.stop().await;
    // Without a second member there is no next leader yet.
    let read = follower.raft.wait_for_read_index(default_deadline());
    let mut read = std::pin::pin!(read);
    let limit = default_deadline();
    while follower.raft.leader().is_some() {
        let early = tokio::time::timeout(Duration::from_millis(10), &mut read).await;
        assert!(early.is_err() && Instant::now() < limit, "the loss is no answer: {early:?}");
    }
    let back = cluster.start(place).await;
    assert_eq!(read.await, Err(ReadError::LeaderChanged));
    follower.catch_up().await;
    back.catch_up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_wait_while_leadership_moves_and_are_applied_once() {
    let cluster = Cluster::of(2).await;
    let members = cluster.start_all().await;
    let mut expected = Vec::new();
    for _ in 0..20 {
        let place = leader(&members).await;
        let (old, target) = (&members[place].raft, members[1 - place].id);
        let is_moving = Cell::new(true);
        let moving = async {
            old.transfer_leader(target, default_deadline())
                .await
                .expect("the other member answers");
            is_moving.set(false);
        };
        let proposing = async {
            while is_moving.get() {
                old.propose(command(expected.len()), default_deadline()).await.expect("applied");
                expected.push(command(expected.len()));
            }
        };
        tokio::join!(moving, proposing);
    }
    members[0].catch_up().await;
    assert_eq!(members[0].commands(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_leader_is_reported_after_three_samples() {
    let mut cluster = Cluster::of(2).await;
    cluster.election_timeout = Duration::from_millis(500);
    let mut members = cluster.start_all().await;
    let place = leader(&members).await;
    let follower = members.remove(1 - place);
    let felt = follower.raft.leader_lost();
    let lost = members.remove(0);
    let stopped = Instant::now();
    lost.stop().await;
    tokio::time::timeout_at(default_deadline(), felt).await.expect("the leader is gone");
    assert_eq!(follower.raft.leader(), None);
    // Two samples follow the first one without a leader.
    assert!(stopped.elapsed() >= Duration::from_millis(1000), "after {:?}", stopped.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_calls_fail_when_the_member_stops() {
    let cluster = Cluster::of(3).await;
    let member = cluster.start(0).await;
    let raft = member.raft.clone();
    let proposing = tokio::spawn({
        let raft = raft.clone();
        async move { raft.propose(command(1), default_deadline()).await }
    });
    let reading = tokio::spawn({
        let raft = raft.clone();
        async move { raft.wait_for_read_index(default_deadline()).await }
    });
    // The call starts when its task runs.
    while tokio::time::timeout(Duration::from_millis(50), raft.settled()).await.is_ok() {}
    member.stop().await;
    assert_eq!(proposing.await.expect("no panic"), Err(ProposeError::Stopped));
    assert_eq!(reading.await.expect("no panic"), Err(ReadError::Stopped));
    raft.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_a_cancelled_call_is_not_proposed_later() {
    let cluster = Cluster::of(3).await;
    let member = cluster.start(0).await;
    let given_up = tokio::time::timeout(
        Duration::from_millis(50),
        member.raft.propose(command(1), default_deadline()),
    );
    assert!(given_up.await.is_err(), "there is no quorum");
    member.raft.settled().await;
    // Nor is it proposed later.
    let other = cluster.start(1).await;
    other.raft.propose(command(2), default_deadline()).await.expect("two of three suffice");
    assert_eq!(other.commands(), vec![command(2)]);
}

/// A moment since which the leader is connected to a quorum: heartbeats begin soon after the
/// election.
async fn connected(raft: &etcd_raft::RaftInternals<u64>) -> Instant {
    let limit = default_deadline();
    loop {
        let started = Instant::now();
        tokio::time::sleep(Duration::from_millis(10)).await;
        if raft.is_connected_since(started) {
            return started;
        }
        assert!(started < limit, "no quorum is connected");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_knows_whether_its_quorum_is_connected_all_the_time() {
    let cluster = Cluster::of(3).await;
    let mut members = cluster.start_all().await;
    let place = leader(&members).await;
    let old = members.remove(place);
    old.raft.propose(command(1), default_deadline()).await.expect("applied");
    let elected = old.raft.elected().expect("it leads");
    assert!(elected < Instant::now());
    assert!(old.raft.had_leader_since(elected));
    let started = connected(&old.raft).await;
    assert!(started > elected);
    members.remove(0).stop().await;
    // One of two followers completes the quorum.
    let started = connected(&old.raft).await;
    members.remove(0).stop().await;
    while old.raft.is_connected_since(started) {
        assert!(old.raft.leader().is_some(), "the connection is lost before leadership is");
        tokio::task::yield_now().await;
    }
}
