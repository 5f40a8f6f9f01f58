//! The task that compares this member's checksum with those of the voters. Each member judges only itself.

use bytes::Bytes;
use etcd_membership::MemberId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::message::{ChecksumRequest, ChecksumResponse};
use super::snapshots::{MAX_QUESTIONS, SnapshotGuard};
use super::tally::{Report, is_confirmed, tally};
use crate::RunningChecksum;
use crate::leader::watch::{Leader, LeaderWatch};
use crate::member_change::reconfiguration::Context;
use crate::openraft_metrics::OpenRaftMetrics;
use crate::peers::gate::comparisons::{Agreement, Comparison, Comparisons};
use crate::peers::outbound::Purpose;
use crate::requests::proposer::commit::Commit;
use crate::requests::proposer::forwarding::ForwardResult;
use crate::runtime::tasks::Tasks;
use crate::state_machine::checksum::{Checksum, RESTART_ENTRY};
use crate::types::openraft_types::{Vote, addresses};

/// Starts the tasks, if the state machine keeps a checksum.
pub(crate) fn start(context: Context, leader: LeaderWatch, tasks: &Tasks) -> Comparisons {
    let has_difference = context.checksum.is_some() && context.peers.gate().has_difference();
    let agreement = if has_difference { Agreement::Undecided } else { Agreement::Unknown };
    let (results, latest) = watch::channel(Comparison { agreement, ..Comparison::NONE });
    let (snapshot_questions, questions) = mpsc::channel(MAX_QUESTIONS);
    let comparisons = Comparisons::new(latest, snapshot_questions);
    context.peers.gate().set_comparisons(comparisons.clone());
    if let Some(checksum) = context.checksum.clone() {
        let (peers, metrics) = (context.peers.clone(), OpenRaftMetrics::of(&context.raft));
        tasks.spawn(SnapshotGuard { peers, metrics, checksum: checksum.clone() }.run(questions));
        let comparisons = comparisons.clone();
        tasks.spawn(Rounds { context, leader, checksum, comparisons }.run(results));
    }
    comparisons
}

struct Rounds {
    context: Context,
    leader: LeaderWatch,
    checksum: RunningChecksum,
    comparisons: Comparisons,
}

/// What a round has heard.
struct Responses {
    reports: Vec<Report>,
    voters: usize,
    has_heard_leader: bool,
    /// Whether a voter has reported a difference that concerns this member. It does if this
    /// member's state came with a snapshot, since the sender's may be the disputed one. It also
    /// does if the voter's log ends at or before the compared entry: that voter may be the only one
    /// that can see the difference, and it may be waiting for a snapshot.
    has_heard_difference: bool,
}

impl Rounds {
    async fn run(self, results: watch::Sender<Comparison>) {
        let Context { peers, timing, .. } = &self.context;
        let (mut applied, mut restarted) = (self.context.applied.clone(), None);
        loop {
            peers.gate().wait_for(|status| status.may_follow()).await;
            let begun = Some(Instant::now());
            self.restart_if_needed(&mut restarted).await;
            let own = self.checksum.latest();
            let (found, has_heard_leader) = match self.round(own).await {
                Ok(responses) => (self.conclude(own, &responses), responses.has_heard_leader),
                Err(reason) => (self.fail(own, &reason), true),
            };
            let agreement = found.agreement;
            log_change(self.comparisons.latest().agreement, agreement, own.index);
            peers
                .gate()
                .set_disputed(matches!(agreement, Agreement::Disputed | Agreement::Outvoted));
            peers.gate().set_difference(agreement.has_difference());
            if !agreement.has_difference() {
                self.comparisons.differing.lock().clear();
            }
            results.send_replace(Comparison { begun, ..found });
            let is_settled = has_heard_leader && agreement == Agreement::Agreed;
            let pause = async {
                sleep(timing.comparison_interval()).await;
                // An idle cluster sends nothing.
                applied.wait_for(|it| !is_settled || it.index > own.index).await.is_ok()
            };
            let goes_on = tokio::select! {
                goes_on = pause => goes_on,
                () = self.comparisons.wanted.notified() => true,
            };
            if !goes_on || agreement == Agreement::Outvoted {
                return;
            }
        }
    }

    /// As the leader, makes all members hash their states at one entry if the checksum of one does not cover its state.
    /// `restarted` has the term of the last such entry, and the start of the checksum that it is to replace.
    async fn restart_if_needed(&self, restarted: &mut Option<(u64, u64)>) {
        let Context { raft, servers, timing, .. } = &self.context;
        let (Leader::This, term) = self.leader.current_with_term() else { return };
        let start = self.checksum.latest().start;
        let is_needed = self.checksum.needs_restart() || self.comparisons.is_uncovered_since(start);
        let is_alone = servers.with(|metrics| metrics.membership_config.nodes().count() == 1);
        if !is_needed || is_alone || *restarted == Some((term, start)) {
            return;
        }
        tracing::info!("starting the checksums again; each member hashes its data");
        let write = Commit::begin(raft, Bytes::from_static(RESTART_ENTRY), term).await.result();
        // A timeout counts as success: the entry will still be applied, unless the term ends.
        if !matches!(timeout(timing.leader_timeout(), write).await, Ok(ForwardResult::Refused)) {
            *restarted = Some((term, start));
        }
    }

    /// Asks the voters until they have confirmed `own` and the leader has responded, or all have responded or failed.
    ///
    /// # Errors
    /// Why this member must give up its data.
    async fn round(&self, own: Checksum) -> Result<Responses, String> {
        let (member, leader) = (self.context.member.0, self.leader.id());
        let mut others = self.context.servers.with(|metrics| {
            let mut members = addresses(&metrics.membership_config);
            members.retain(|id, _| metrics.membership_config.voter_ids().any(|it| it == *id));
            members
        });
        let (voters, has_heard_leader) = (others.len(), leader == Some(member));
        let report = Report { checksum: own, is_from_snapshot: self.checksum.is_from_snapshot() };
        let reports = Vec::from_iter(others.remove(&member).map(|_| report));
        let mut heard =
            Responses { reports, voters, has_heard_leader, has_heard_difference: false };
        let ask = async |(id, urls): (u64, Vec<String>)| {
            let needs_restart = leader == Some(id) && self.checksum.needs_restart();
            (
                id,
                self.ask(id, &urls, own, ChecksumRequest { index: own.index, needs_restart }).await,
            )
        };
        let mut pending: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        loop {
            if tally(own, &heard.reports, voters) == Agreement::Outvoted {
                return Err(format!("the majority has another checksum at entry {}", own.index));
            }
            let has_leader = heard.has_heard_leader || leader.is_none();
            if has_leader && is_confirmed(own, &heard.reports, voters) {
                return Ok(heard);
            }
            let Some((id, response)) = pending.next().await else { return Ok(heard) };
            let Some(response) = response else { continue };
            let ChecksumResponse {
                checksum,
                is_from_snapshot,
                has_difference,
                led_term,
                last_index,
            } = response;
            heard.has_heard_difference |=
                has_difference && (report.is_from_snapshot || last_index <= own.index);
            heard.has_heard_leader |= leader == Some(id);
            if let Some(checksum) = checksum {
                self.note_difference(id, own, checksum);
                heard.reports.push(Report { checksum, is_from_snapshot });
            }
            if let Some(term) = led_term
                && let Some(reason) = self.contradiction(own, id, term, last_index).await
            {
                return Err(reason);
            }
        }
    }

    /// Records whether a voter differs. A checksum of another entry says nothing about that.
    fn note_difference(&self, voter: u64, own: Checksum, theirs: Checksum) {
        let mut differing = self.comparisons.differing.lock();
        if theirs.differs_from(own) {
            differing.insert(voter);
        } else if theirs == own {
            differing.remove(&voter);
        }
    }

    fn conclude(&self, own: Checksum, responses: &Responses) -> Comparison {
        let Responses { reports, voters, has_heard_difference, .. } = responses;
        let is_confirmed = is_confirmed(own, reports, *voters);
        if is_confirmed {
            self.checksum.confirm(own);
        }
        // A known difference lasts until this state is confirmed, even if the member that differs
        // no longer responds.
        let agreement = match (self.comparisons.latest().agreement, tally(own, reports, *voters)) {
            (Agreement::Disputed, _) | (_, Agreement::Disputed) if !is_confirmed => {
                Agreement::Disputed
            }
            (Agreement::Undecided, _) if !is_confirmed => Agreement::Undecided,
            _ if *has_heard_difference && !is_confirmed => Agreement::Undecided,
            (_, found) => found,
        };
        Comparison {
            index: own.index,
            begun: None,
            agreement,
            is_confirmed,
            is_from_snapshot: self.checksum.is_from_snapshot(),
        }
    }

    /// Asks again for a while if the voter has not applied the requested entry yet, unless it differs already.
    async fn ask(
        &self,
        id: u64,
        urls: &[String],
        own: Checksum,
        request: ChecksumRequest,
    ) -> Option<ChecksumResponse> {
        let Context { peers, timing, .. } = &self.context;
        let (connection, start) = (peers.connection(id, urls, Purpose::Control), Instant::now());
        let (index, mut pause) = (request.index, timing.heartbeat_interval / 8);
        loop {
            let response = timeout(timing.max_wait(), connection.call(request.to_wire()));
            let response = ChecksumResponse::from_wire(&response.await.ok()?.ok()?);
            let is_early = |theirs: Checksum| theirs.index < index && !theirs.differs_from(own);
            // A leader that lacks the entry would never apply it.
            let is_behind = response.checksum.is_some_and(is_early)
                && (response.led_term.is_none() || response.last_index >= index);
            if !is_behind || start.elapsed() >= timing.leader_timeout() {
                return Some(response);
            }
            sleep(pause).await;
            pause = (pause * 2).min(timing.heartbeat_interval);
        }
    }

    /// Describes the evidence, if any, that this member and the leader of `term` have different
    /// histories. Old copies of data directories can use a term twice, and then no entry may be
    /// left at which to compare checksums.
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

    fn fail(&self, own: Checksum, reason: &str) -> Comparison {
        self.context.peers.gate().report_damage(format!(
            "the data of this member differ from those of its cluster: {reason}; its next start \
             keeps them aside, and gets those of the others"
        ));
        Comparison { index: own.index, agreement: Agreement::Outvoted, ..Comparison::NONE }
    }
}

fn log_change(before: Agreement, now: Agreement, index: u64) {
    match now {
        _ if now == before => {}
        Agreement::Agreed if before.has_difference() => {
            tracing::info!(index, "a majority has confirmed the data of this member");
        }
        Agreement::Undecided => tracing::error!(
            index,
            "members have different data, and too few can be compared to tell which are right; a follower \
             that differs from its leader serves no reads: start the members that are down, and run `etcdctl doctor`"
        ),
        Agreement::Disputed => tracing::error!(
            index,
            "members have different data, and no majority agrees; this member serves no keys until \
             one does: run `etcdctl doctor`, and choose the data that are wanted"
        ),
        _ => {}
    }
}
