//! The task that compares this member's checksum with those of the voters. Each member judges only itself.

use std::sync::Arc;

use etcd_membership::MemberId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::message::{self, ChecksumResponse};
use super::tally::{Agreement, tally};
use crate::leadership::leader::LeaderWatch;
use crate::member_change::reconfiguration::Context;
use crate::openraft_types::{Vote, addresses};
use crate::outbound::Purpose;
use crate::state_machine::checksum::Checksum;
use crate::tasks::Tasks;
use crate::{RunningChecksum, StateMachine};

/// The results of the task. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Comparisons {
    /// Begins a round at once.
    wanted: Arc<Notify>,
    /// The index and the result of the last round.
    latest: watch::Receiver<(u64, Agreement)>,
}

impl Comparisons {
    /// Starts the task, if the state machine keeps a checksum.
    pub(crate) fn start<M: StateMachine>(
        context: Context<M>,
        leader: LeaderWatch,
        tasks: &Tasks,
    ) -> Comparisons {
        let (results, latest) = watch::channel((0, Agreement::Unknown));
        let wanted = Arc::<Notify>::default();
        if let Some(checksum) = context.checksum.clone() {
            tasks.spawn(Rounds { context, leader, checksum }.run(wanted.clone(), results));
        }
        Comparisons { wanted, latest }
    }

    pub(crate) fn latest(&self) -> Agreement {
        self.latest.borrow().1
    }

    /// The result of a round that covers the entry at `index`.
    pub(crate) async fn covering(&self, index: u64) -> Agreement {
        self.wanted.notify_one();
        // An error means that there is no task.
        drop(self.latest.clone().wait_for(|(covered, _)| *covered >= index).await);
        self.latest()
    }
}

struct Rounds<M: StateMachine> {
    context: Context<M>,
    leader: LeaderWatch,
    checksum: RunningChecksum,
}

impl<M: StateMachine> Rounds<M> {
    async fn run(self, wanted: Arc<Notify>, results: watch::Sender<(u64, Agreement)>) {
        let (mut applied, gate) = (self.context.applied.clone(), self.context.peers.gate());
        let mut last = Agreement::Unknown;
        loop {
            gate.wait_for(|status| status.may_follow()).await;
            let own = self.checksum.latest();
            let (found, has_heard_leader) = self.round(own).await;
            // A dispute does not end because the other side is silent.
            let found =
                if found == Agreement::Unknown && gate.is_disputed() { last } else { found };
            log_change(std::mem::replace(&mut last, found), found, own.index);
            gate.set_disputed(matches!(found, Agreement::Disputed | Agreement::Outvoted));
            results.send_replace((own.index, found));
            let is_settled = has_heard_leader && found != Agreement::Disputed;
            let pause = async {
                sleep(self.context.timing.comparison_interval()).await;
                // An idle cluster sends nothing.
                applied.wait_for(|it| !is_settled || it.index > own.index).await.is_ok()
            };
            let goes_on = tokio::select! {
                goes_on = pause => goes_on,
                () = wanted.notified() => true,
            };
            if !goes_on || found == Agreement::Outvoted {
                return;
            }
        }
    }

    /// Asks the voters until a majority agrees and the leader has responded, or all have responded or failed. Also
    /// returns whether the leader has responded.
    async fn round(&self, own: Checksum) -> (Agreement, bool) {
        let (member, leader) = (self.context.member.0, self.leader.id());
        let mut others = self.context.servers.with(|metrics| {
            let mut members = addresses(&metrics.membership_config);
            members.retain(|id, _| metrics.membership_config.voter_ids().any(|it| it == *id));
            members
        });
        let voters = others.len();
        let mut reported = Vec::from_iter(others.remove(&member).map(|_| own));
        let ask = async |(id, urls): (u64, Vec<String>)| (id, self.ask(id, &urls, own.index).await);
        let mut pending: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        let mut has_heard_leader = leader == Some(member);
        loop {
            let agreement = tally(own, &reported, voters);
            if agreement == Agreement::Outvoted {
                let reason = format!("the majority has another checksum at entry {}", own.index);
                return (self.fail(&reason), true);
            }
            if agreement == Agreement::Agreed && (has_heard_leader || leader.is_none()) {
                return (agreement, has_heard_leader);
            }
            let Some((id, response)) = pending.next().await else {
                return (agreement, has_heard_leader);
            };
            let Some(response) = response else { continue };
            has_heard_leader |= leader == Some(id);
            reported.extend(response.checksum);
            if let Some(term) = response.led_term {
                if let Some(reason) = self.contradiction(own, id, term, response.last_index).await {
                    return (self.fail(&reason), true);
                }
                response.checksum.inspect(|theirs| self.checksum.adopt(*theirs));
            }
        }
    }

    /// Asks again for a while if the voter has not applied the entry at `index` yet.
    async fn ask(&self, id: u64, urls: &[String], index: u64) -> Option<ChecksumResponse> {
        let Context { peers, timing, .. } = &self.context;
        let (connection, start) = (peers.connection(id, urls, Purpose::Control), Instant::now());
        let mut pause = timing.heartbeat_interval / 8;
        loop {
            let response = timeout(timing.max_wait(), connection.call(message::request(index)));
            let response = ChecksumResponse::from_wire(&response.await.ok()?.ok()?);
            // A leader that lacks the entry would never apply it.
            let is_behind = response.checksum.is_some_and(|theirs| theirs.index < index)
                && (response.led_term.is_none() || response.last_index >= index);
            if !is_behind || start.elapsed() >= timing.leader_timeout() {
                return Some(response);
            }
            sleep(pause).await;
            pause = (pause * 2).min(timing.heartbeat_interval);
        }
    }

    /// Why this member cannot share its past with the leader of `term`. Old copies of data directories can use a term
    /// twice, and then no entry may be left at which to compare checksums.
    async fn contradiction(
        &self,
        own: Checksum,
        leader: u64,
        term: u64,
        last_index: u64,
    ) -> Option<String> {
        // The metrics may lag behind the applied entries, so they only tell whether to ask openraft.
        let contradicts = move |vote: Vote| {
            let (id, leader) = (vote.leader_id, MemberId(leader));
            if term >= id.term && last_index < own.index {
                Some(format!("the log of the leader {leader} ends before entry {}", own.index))
            } else if term == id.term && vote.committed && id.voted_for != leader.0 {
                Some(format!("term {term} had the leader {:x}, and now has {leader}", id.voted_for))
            } else {
                None
            }
        };
        self.context.servers.with(|metrics| contradicts(metrics.vote))?;
        self.context.raft.with_raft_state(move |state| contradicts(*state.vote_ref())).await.ok()?
    }

    fn fail(&self, reason: &str) -> Agreement {
        self.context.peers.gate().report_damage(format!(
            "the data of this member differ from those of its cluster: {reason}; its next start \
             keeps them aside, and gets those of the others"
        ));
        Agreement::Outvoted
    }
}

fn log_change(before: Agreement, now: Agreement, index: u64) {
    match (before, now) {
        (Agreement::Disputed, Agreement::Agreed) => {
            tracing::info!(
                index,
                "a majority has confirmed the data of this member; serving again"
            );
        }
        (Agreement::Unknown | Agreement::Agreed, Agreement::Disputed) => tracing::error!(
            index,
            "members have different data, and no majority agrees; this member serves no keys until \
             one does: start the members that are down, or recover from the one whose data are wanted"
        ),
        _ => {}
    }
}
