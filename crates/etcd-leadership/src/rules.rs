//! When a member campaigns, refuses a candidate, steps down and hands over. T is the election timeout, and `timing.rs`
//! has the reason for each duration.
//!
//! | a member | when |
//! |---|---|
//! | [campaigns](Leadership::campaign) | it has heard no leader for 1 to 2 T, and last if its apply is stalled; at once as the only voter, as the target of a transfer, or after its own has failed |
//! | [campaigns early](Leadership::replacement_due) | the leader's port refuses connections, and a quorum misses two heartbeats |
//! | [refuses a candidate](Leadership::refuses) | its leader was alive within T, and has neither handed over nor failed |
//! | [steps down](Leadership::check_quorum) | no quorum has responded for 2 T |
//! | [hands over](Leadership::hand_over) | its disk hangs, its apply lags, a voter has a higher priority, or a voter has links to more voters |
//! | [transfers leadership](Leadership::transfer) | it hands over, or a caller asks: an operator, or the server if the member stops, is removed, or has a full or damaged disk |

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::Leadership;
use super::interface::{Action, Candidacy, Event, Fallback, Peer, Ping, Reason, View};
use super::progress::{CHECKS_PER_SAMPLE, CHECKS_PER_TIMEOUT};
use super::roles::Transfer;

/// Callers are told of a lost leader after this many samples in a row, one in each election timeout (etcd: 3).
const LEADERLESS_SAMPLES: u32 = 3;
/// A voter must keep up for this many election timeouts before it leads for its priority. The index is the number of its
/// short tenures in a row.
const STABLE_TIMEOUTS: [u32; 5] = [10, 40, 160, 640, 2560];
/// After this many election timeouts of one write the leader hands over even while it applies entries, since it keeps
/// all unsynced ones in memory.
const MAX_WRITE_TIMEOUTS: u32 = 8;
/// A voter leads for its links once it has had more in this many comparisons in a row, one in each election timeout. A
/// member that starts may connect to one peer seconds before the other.
const LINK_COMPARISONS: u32 = 4;
/// A member with more committed entries to apply would stall its clients as the leader.
const MAX_LEADER_BACKLOG: u64 = 1000;

impl Leadership {
    pub(super) fn handle(&mut self, event: Event) {
        match event {
            Event::Started => self.start(),
            Event::Tick => {}
            Event::PeersAnswered => {
                self.election.listens_until = self.election.listens_until.min(Some(self.now));
            }
            Event::VoteSynced(vote) => {
                let known = self.view.vote;
                self.election.is_syncing_vote = false;
                self.election.is_vote_synced = true;
                // The view of a restarted leader still says that it has won, so that is not compared.
                if (vote.term, vote.candidate) != (known.term, known.candidate) {
                    self.restart_timer(self.now);
                }
            }
            Event::Pinged { leader, result } => self.pinged(leader, result),
            Event::LinksCompared { follower, has_more: true } => {
                let in_a_row = self.leading.more_links.entry(follower).or_default();
                *in_a_row = in_a_row.saturating_add(1);
            }
            Event::LinksCompared { follower, has_more: false } => {
                self.leading.more_links.remove(&follower);
            }
            Event::Transfer { target, fallback } if self.view.leads => {
                self.transfer(target, fallback);
            }
            Event::Transfer { .. } => {}
        }
    }

    /// The periodic check.
    pub(super) fn check(&mut self) {
        let is_sample = self.checks.is_multiple_of(CHECKS_PER_SAMPLE);
        self.progress.check(&self.view, &self.quorum);
        match self.leader() {
            Some(_) if self.leading.transfer.is_some() => {}
            Some(leader) => self.tenures.observe(self.now, leader, &self.view.voters),
            None if self.checks.is_multiple_of(CHECKS_PER_TIMEOUT) => self.report_lost_leader(),
            None => {}
        }
        if self.view.leads {
            if is_sample {
                let timeout = self.timing.election_timeout;
                self.progress.sample(self.now, &self.view, &self.quorum, timeout);
            }
            self.check_quorum();
            self.compare_links();
            self.hand_over();
        }
    }

    // Campaigns

    /// After a start there may be no leader, so the first timeout is short. But first the other members get a moment to
    /// report that this one was removed or has lost its data. A new member that lists only itself waits for them too:
    /// the cluster may have grown since its flags were written.
    fn start(&mut self) {
        self.set_timer(self.now, Duration::ZERO..self.timing.heartbeat_interval * 2);
        self.election.rounds = 0;
        let listens = !self.view.is_only_voter() || self.view.is_joining;
        self.election.listens_until = listens.then_some(self.now + self.timing.listen_time());
        if !self.view.is_only_voter() {
            self.actions.push(Action::PingPeers);
        }
    }

    /// The data of a starting member may be an old copy, so a member that is ahead of it goes first.
    fn listens_until(&self) -> Option<Instant> {
        let yields = self.view.is_behind
            && !self.view.is_only_voter()
            && self.liveness.last_heartbeat().is_none();
        Some(self.election.listens_until? + self.timing.longer_log_timeout() * u32::from(yields))
    }

    pub(super) fn observe_election(&mut self, before: &View) {
        let vote = self.view.vote;
        if vote != before.vote {
            // Failed elections lengthen the timeout only after pre-votes. Without those, an election may also have failed
            // for a lost quorum or a shorter log, which more time does not mend.
            let is_counted = self.timing.pre_vote && !vote.has_won;
            let rounds = self.election.rounds.saturating_add(1);
            self.election.rounds = if is_counted { rounds } else { 0 };
            self.election.first_to_ask = None;
            // The vote is on disk now. Its candidate gets a whole timeout from here.
            self.restart_timer(self.now);
        }
        if self.view.leads || !self.view.is_only_voter() {
            self.election.has_campaigned_alone = false;
        }
        if self.leader().is_some() || self.view.leads && !before.leads {
            self.election.leaderless_samples = 0;
        }
        let was_paused = self.now > self.next_check + self.timing.election_timeout / 2;
        match self.listens_until() {
            Some(until) if until <= self.now => self.election.listens_until = None,
            // The leader's heartbeats may be waiting to be read, or its machine was paused as well.
            None if was_paused => {
                self.election.listens_until = Some(self.now + self.timing.listen_time())
            }
            _ => {}
        }
    }

    /// A member whose removal is not committed campaigns too, since it may be the only one that can win (Raft thesis,
    /// section 4.2.2). So does one whose apply is stalled, but only after the others have had their turns.
    pub(super) fn election_due(&self) -> Option<Instant> {
        let (view, election) = (&self.view, &self.election);
        if view.leads || view.is_learner || !view.may_campaign || election.is_syncing_vote {
            return None;
        }
        let is_immediate = view.is_only_voter() && !election.has_campaigned_alone;
        let is_first_attempt = view.vote.has_won && election.first_to_ask != Some(view.id);
        let timeout = match is_first_attempt && self.is_apply_stalled() {
            true => self.timing.last_turn(election.timeout),
            false => election.timeout,
        };
        let due = if is_immediate { self.now } else { election.since + timeout };
        Some(due).max(self.listens_until())
    }

    pub(super) fn campaign(&mut self) {
        let is_vote_synced = std::mem::take(&mut self.election.is_vote_synced);
        if !self.is_due(self.election_due()) {
            return;
        }
        let heard = self.liveness.last_heartbeat().filter(|at| *at > self.election.since);
        let rounds = self.election.rounds;
        let has_rival = self.election.first_to_ask.is_some_and(|id| id != self.view.id);
        if self.view.is_only_voter() && !self.election.has_campaigned_alone {
            self.election.has_campaigned_alone = true;
            self.restart_timer(self.now);
            self.actions.push(Action::CampaignAlone);
        } else if let Some(heard) = heard {
            self.restart_timer(heard);
        } else if !is_vote_synced {
            // A vote that a slow disk is still writing restarts the timer.
            self.election.is_syncing_vote = true;
            self.actions.push(Action::SyncVote);
        } else if rounds > 1 && (self.view.awaits_vote || has_rival) && !self.election.is_extended {
            // On slow disks an election outlasts the timer. So after a failed one, the member gives more time to its own
            // pending vote requests, or to a rival that has got its pre-vote.
            self.election.timeout += self.timing.pending_vote_timeout(rounds - 1);
            self.election.is_extended = true;
        } else if self.timing.pre_vote {
            self.set_timer(self.now, self.timing.pre_vote_again_after());
            self.election.first_to_ask = Some(self.view.id);
            self.actions.push(Action::PreVote);
        } else if !self.view.vote.has_won && std::mem::take(&mut self.election.has_seen_longer_log)
        {
            // Without pre-votes this member would raise the term although another one has a longer
            // log. Give that one time to win.
            self.election.timeout += self.timing.longer_log_timeout();
        } else {
            self.restart_timer(self.now);
            self.actions.push(Action::Campaign);
        }
    }

    /// Notes that this member has granted a pre-vote.
    pub fn granted_pre_vote(&mut self, candidate: u64) {
        self.election.first_to_ask.get_or_insert(candidate);
    }

    /// Notes that a member with a longer log has responded to a request for its vote.
    pub fn saw_longer_log(&mut self) {
        self.election.has_seen_longer_log = true;
    }

    /// The followers of a silent leader campaign in turn. The order rotates with the term, so that no member is always
    /// the first. Other timeouts are random, and grow with the elections that have failed.
    fn restart_timer(&mut self, since: Instant) {
        let View { id, vote, voters, .. } = &self.view;
        let followers = || voters.iter().filter(|voter| **voter != vote.candidate);
        let range = match followers().position(|voter| voter == id) {
            Some(index) if vote.has_won && self.timing.pre_vote => {
                let count = followers().count() as u64;
                let place = (index as u64).wrapping_add(vote.term) % count;
                self.timing.turn(place as u32, count as u32)
            }
            _ => self.timing.campaign_after(self.election.rounds.saturating_sub(1)),
        };
        self.set_timer(since, range);
    }

    fn set_timer(&mut self, since: Instant, range: Range<Duration>) {
        self.election.since = since;
        self.election.timeout = range.start + (range.end - range.start).mul_f64(self.view.jitter);
        self.election.is_extended = false;
    }

    fn report_lost_leader(&mut self) {
        self.election.leaderless_samples = self.election.leaderless_samples.saturating_add(1);
        if self.election.leaderless_samples >= LEADERLESS_SAMPLES {
            self.actions.push(Action::ReportLeaderLost);
        }
    }

    // Following

    /// Whether this member refuses a vote or a pre-vote because its leader is alive (Raft thesis, section 4.2.3).
    pub fn refuses(&self, now: Instant, candidate: u64, candidacy: Candidacy) -> bool {
        let (timeout, last) = (self.timing.election_timeout, self.liveness.last());
        let is_overdue = last.is_some_and(|it| now - it.at > self.timing.heartbeat_overdue_after());
        match candidacy {
            Candidacy::Transfer => false,
            // Of two members that could lead, only one campaigns: else each could get half of the votes.
            Candidacy::LeaderFailed { outranks }
                if is_overdue && (outranks || self.is_apply_stalled()) =>
            {
                false
            }
            // A new leader has had no time for responses yet.
            _ if self.view.leads => {
                self.quorum.responded(now, &self.view).is_none_or(|at| now - at < timeout)
            }
            // A leader that is the candidate itself has restarted.
            _ => last.is_some_and(|last| {
                last.term >= self.view.vote.term
                    && now - last.at < timeout
                    && last.leader != candidate
            }),
        }
    }

    pub(super) fn watch_leader(&mut self) {
        let Some(leader) = self.followed() else { return };
        if self.is_due(self.ping_due()) {
            self.following.is_pinging = true;
            self.actions.push(Action::PingLeader(leader));
        }
        if self.is_due(self.replacement_due()) {
            self.following.tried_at = Some(self.now);
            self.actions.push(Action::ReplaceLeader(leader));
        }
    }

    /// A follower pings its live leader twice in T, at once when the connection breaks, and then as often as it expects
    /// a heartbeat.
    pub(super) fn ping_due(&self) -> Option<Instant> {
        let leader = self.followed().and(self.leader())?;
        let is_reachable = self.view.peers.get(&leader).is_some_and(|it| it.is_reachable);
        match self.following.last_ping {
            _ if self.following.is_pinging => None,
            Some((at, Ping::Answered)) if is_reachable => {
                Some(at + self.timing.election_timeout / 2)
            }
            Some((at, Ping::Refused | Ping::Failed)) => Some(at + self.timing.heartbeat_interval),
            _ => Some(self.now),
        }
    }

    fn pinged(&mut self, leader: u64, result: Ping) {
        if self.liveness.last_heartbeat_of(leader).is_none() {
            return;
        }
        self.following.is_pinging = false;
        self.following.last_ping = Some((self.now, result));
        if result == Ping::Refused {
            self.following.refused_at = Some(self.now);
        }
    }

    /// A refused connection shows that the leader's process has ended, unless its heartbeats go on. A new process may
    /// take connections by now, but it does not lead. Any other failure is left to the election timer.
    pub(super) fn replacement_due(&self) -> Option<Instant> {
        let interval = self.timing.heartbeat_interval;
        let heard = self.liveness.last_heartbeat_of(self.followed()?)?;
        // The last messages of a dead leader may arrive after the refusal.
        let has_ended = heard < self.following.refused_at? + interval * 3;
        let may_win = self.view.may_campaign && self.view.voters.contains(&self.view.id);
        // The other members may notice it later.
        let retry_at = self.following.tried_at.map(|at| at + interval / 2);
        let due = Some(heard + self.timing.leader_failed_after()).max(retry_at);
        due.filter(|_| has_ended && may_win && !self.is_apply_stalled())
    }

    /// Whether this member could serve its clients as the leader, with `backlog` committed entries to apply. If not, it
    /// reports the priority 0.
    pub fn is_fit_to_lead(&self, backlog: u64) -> bool {
        self.view.may_campaign && backlog <= MAX_LEADER_BACKLOG && !self.is_apply_stalled()
    }

    /// Whether an entry has waited for its apply for T.
    pub(super) fn is_apply_stalled(&self) -> bool {
        self.progress.backlog.is_some_and(|backlog| backlog.checks >= CHECKS_PER_TIMEOUT)
    }

    // Leading

    pub(super) fn heartbeat_due(&self) -> Option<Instant> {
        let next = self.leading.heartbeat_at.map(|at| at + self.timing.heartbeat_interval);
        self.view.leads.then(|| next.unwrap_or(self.now))
    }

    pub(super) fn send_heartbeats(&mut self) {
        let Some(due) = self.heartbeat_due().filter(|due| *due <= self.now) else { return };
        let (interval, delay) = (self.timing.heartbeat_interval, self.now - due);
        if delay > interval && self.view.voters.len() > 1 {
            self.actions.push(Action::WarnOfLateHeartbeat(interval + delay));
        }
        self.leading.heartbeat_at = Some(if delay < interval / 2 { due } else { self.now });
        self.actions.push(Action::Heartbeat);
    }

    /// A leader steps down if no quorum follows it (Raft thesis, section 6.2). Its heartbeats would keep the followers
    /// that it still reaches from voting for another member, and from noticing that they are cut off.
    fn check_quorum(&mut self) {
        let term = self.view.vote.term;
        self.quorum.silent_time(self.now, &self.view, term);
        let responded = self.quorum.responded(self.now, &self.view);
        if std::mem::replace(&mut self.leading.responded, responded) == responded {
            self.leading.silent_checks += 1;
        } else {
            self.leading.silent_checks = 0;
            self.leading.have_followers_ended = false;
            self.tenures.failed_terms = 0;
        }
        self.leading.have_followers_ended |= responded.is_some_and(|at| self.have_just_ended(at));
        let limit = match responded {
            Some(_) => self.timing.leader_timeout(),
            None => self.timing.first_quorum_timeout(self.tenures.failed_terms),
        };
        if self.time_of(self.leading.silent_checks) >= limit {
            self.leading.silent_checks = 0;
            self.tenures.failed_terms += u32::from(responded.is_none());
            let have_followers_ended = self.leading.have_followers_ended;
            self.actions.push(Action::StepDown { term, have_followers_ended });
        }
    }

    /// Whether each other voter has responded after the last response of a quorum, or has closed its connection within T
    /// of it. Then no quorum is cut off from this leader and can elect another one: a partition or a pause closes no
    /// connection so soon.
    fn have_just_ended(&self, responded: Instant) -> bool {
        self.now - responded < self.timing.election_timeout
            && self.view.other_voters().all(|(id, peer)| {
                self.quorum.follower(id).is_some_and(|it| it.received > responded)
                    || peer.connected_since.is_none_or(|since| since >= responded)
            })
    }

    /// A voter without a link to the leader serves no client. While there is one, the leader asks the others for their links.
    fn compare_links(&mut self) {
        let is_linked = |(_, peer): &(u64, &Peer)| peer.connected_since.is_some();
        if self.view.other_voters().all(|it| is_linked(&it)) {
            self.leading.more_links.clear();
        } else if self.checks.is_multiple_of(CHECKS_PER_TIMEOUT) {
            let followers = self.view.other_voters().filter(is_linked);
            self.actions.extend(followers.map(|(id, _)| Action::CompareLinks(id)));
        }
    }

    /// A leader hands over if another voter would serve better.
    fn hand_over(&mut self) {
        if self.leading.transfer.is_some() || self.leader().is_none() {
            return;
        }
        let Some((target, reason)) = self.reason_to_hand_over() else { return };
        let mut fallback = Fallback::TransferToAnother;
        if reason.is_preference() {
            // A transfer that fails counts as a short tenure of its target.
            self.tenures.observe(self.now, target, &self.view.voters);
            fallback = Fallback::Campaign;
        }
        self.actions.push(Action::ExplainHandOver { target, reason });
        self.transfer(target, fallback);
        self.leading.transfer.iter_mut().for_each(|transfer| transfer.is_hand_over = true);
    }

    fn reason_to_hand_over(&self) -> Option<(u64, Reason)> {
        let urgent = self.for_disk().or_else(|| self.for_apply());
        // A failed transfer may have stopped writes for an election timeout.
        let pause = self.timing.election_timeout * STABLE_TIMEOUTS[0];
        let has_just_failed =
            self.tenures.failed_transfer_at.is_some_and(|at| self.now - at < pause);
        // While states differ, an operator chooses among them by choosing the leader.
        if urgent.is_some() || has_just_failed || self.view.has_difference {
            return urgent;
        }
        self.for_priority().or_else(|| self.for_links())
    }

    /// A quorum commits without the leader's sync, so a slow log alone harms nobody, while an election would. The leader
    /// hands over if a write of over T also holds up its apply, and a quorum of the others has faster disks. After a much
    /// longer write one faster voter is enough, since it may reach members that the leader does not.
    fn for_disk(&self) -> Option<(u64, Reason)> {
        let took = self.time_of(self.progress.write_checks());
        let is_faster = |id| {
            self.view.peers[&id].matched > self.view.synced && self.response_time(id) * 2 <= took
        };
        let faster = self.view.other_voters().filter(|(id, _)| is_faster(*id));
        let is_held_up = self.progress.backlog.is_some_and(|backlog| backlog.checks > 0);
        let timeouts = match is_held_up && self.view.is_quorum(faster.count()) {
            true => 1,
            false => MAX_WRITE_TIMEOUTS,
        };
        let target = self.successor_with_space(is_faster)?;
        (took >= self.timing.election_timeout * timeouts)
            .then_some((target, Reason::DiskHangs(took)))
    }

    /// A leader that does not apply its entries expires no lease, and renews no new one. So it hands over, whatever the
    /// cause, to a voter that has applied them long before. An entry that takes long on all members is no reason.
    fn for_apply(&self) -> Option<(u64, Reason)> {
        let backlog = self.progress.backlog.filter(|it| it.index > self.view.applied)?;
        let others_took = self.time_of(backlog.others_took?);
        let has_applied =
            |id| self.quorum.follower(id).is_some_and(|it| it.applied >= backlog.index);
        let target = self.successor_with_space(has_applied)?;
        let earlier = self.tenures.apply_lags(self.now, self.view.applied);
        let limit = self.timing.apply_timeout(others_took + self.response_time(target), earlier);
        let took = self.time_of(backlog.checks);
        (took >= limit).then_some((target, Reason::ApplyLags(took)))
    }

    /// Elections know no priorities. A leader hands over to the voter of the highest one that has kept up for long enough.
    fn for_priority(&self) -> Option<(u64, Reason)> {
        let own = self.view.priority;
        let short = |id| self.tenures.short_tenures(id).min(STABLE_TIMEOUTS.len() - 1);
        let is_stable = |id| self.has_kept_up(id, STABLE_TIMEOUTS[short(id)]);
        let is_ready = |id| match own {
            // The previous leader may have stepped down because it stops, or cannot serve.
            0 if self.tenures.previous == Some(id) => self.has_kept_up(id, STABLE_TIMEOUTS[0]),
            0 => self.has_kept_up(id, 0),
            _ => is_stable(id),
        };
        let ready =
            self.view.other_voters().filter(|(id, peer)| peer.priority > own && is_ready(*id));
        // A leader of priority 0 cannot wait for a voter with short tenures to prove itself, but prefers the others.
        let rank = |(id, peer): &(u64, &Peer)| (short(*id) == 0 || is_stable(*id), peer.priority);
        let (target, peer) = ready.max_by_key(rank)?;
        Some((target, Reason::Priority { own, target: peer.priority }))
    }

    /// More members serve under a voter that has links to all of the leader's voters, and to a further one. Who has dialed
    /// does not matter, since all requests can take either member's stream. A voter of a lower priority would hand back.
    fn for_links(&self) -> Option<(u64, Reason)> {
        let is_better = |id| {
            self.leading.more_links.get(&id) >= Some(&LINK_COMPARISONS)
                && self.view.peers[&id].priority >= self.view.priority.max(1)
                && self.has_kept_up(id, 0)
        };
        Some((self.successor_with_space(is_better)?, Reason::MoreLinks))
    }

    /// The best of the other voters for which `is_eligible` holds; `None` unless this member leads. Those that keep up and
    /// are willing to lead come first, and then those with the longest log. Among equals it is a willing one, and then the
    /// one that responded last: in an idle cluster the log of a dead member is complete, too.
    pub fn successor(&self, view: &View, is_eligible: impl Fn(u64, &Peer) -> bool) -> Option<u64> {
        let eligible =
            view.other_voters().filter(|(id, peer)| view.leads && is_eligible(*id, peer));
        let sent = |id| self.quorum.follower(id).map(|it| it.sent);
        let rank = |(id, peer): &(u64, &Peer)| {
            let is_willing = peer.priority > 0 && peer.is_reachable;
            (is_willing && self.has_kept_up(*id, 0), peer.matched, is_willing, sent(*id))
        };
        eligible.max_by_key(rank).map(|(id, _)| id)
    }

    fn successor_with_space(&self, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
        self.successor(&self.view, |id, peer| peer.has_disk_space && is_eligible(id))
    }

    // Transfers

    /// A transfer stops writes, so it begins only once its target has responded and has all committed entries. Until
    /// then a later request replaces it, as in etcd, unless that would replace a step-down by an ordinary transfer.
    fn transfer(&mut self, target: u64, fallback: Fallback) {
        if let Some(current) = &mut self.leading.transfer
            && (current.has_begun || current.target == target || current.fallback > fallback)
        {
            current.fallback = current.fallback.max(fallback);
            current.is_hand_over = false;
            return;
        }
        self.leading.transfer = Some(Transfer {
            target,
            fallback,
            is_hand_over: false,
            has_begun: false,
            committed: self.view.committed,
            since: self.now,
            timeout: self.timing.transfer_timeout(self.response_time(target)),
        });
        self.actions.push(Action::Heartbeat);
    }

    /// Whether a transfer waits for its target to be ready.
    pub fn prepares_transfer(&self) -> bool {
        self.leading.transfer.is_some_and(|transfer| !transfer.has_begun)
    }

    pub(super) fn transfer_due(&self) -> Option<Instant> {
        self.leading.transfer.map(|transfer| transfer.since + transfer.timeout)
    }

    pub(super) fn continue_transfer(&mut self) {
        let Some(transfer) = self.leading.transfer else { return };
        let Transfer { target, fallback, has_begun, committed, since, .. } = transfer;
        if !has_begun
            && self.quorum.follower(target).is_some_and(|it| it.sent >= since)
            && self.view.peers.get(&target).is_some_and(|it| it.matched >= committed)
        {
            self.begin_transfer(transfer);
        } else if self.is_due(self.transfer_due()) {
            self.leading.transfer = None;
            self.tenures.failed_transfer_at = Some(self.now);
            let (failed, term) = (target, self.view.vote.term);
            self.actions.extend(match fallback {
                _ if !has_begun => Some(Action::AbandonTransfer),
                Fallback::Campaign => Some(Action::CampaignAgain { failed, term }),
                // Without another voter the quorum check ends this term: a transfer also stops the heartbeats.
                Fallback::TransferToAnother => (self.successor(&self.view, |id, _| id != failed))
                    .map(|target| Action::TransferToAnother { failed, target }),
            });
        }
    }

    /// On a slow link the target takes seconds to be ready, and the reason for a hand-over may have gone by then.
    fn begin_transfer(&mut self, transfer: Transfer) {
        let holds = |(target, reason): &(u64, Reason)| {
            *target == transfer.target || !reason.is_preference()
        };
        match self.reason_to_hand_over().filter(holds) {
            None if transfer.is_hand_over => {
                self.leading.transfer = None;
                return self.actions.push(Action::AbandonTransfer);
            }
            Some((_, Reason::ApplyLags(_))) => {
                self.tenures.record_apply_lag(self.now, self.view.applied);
            }
            _ => {}
        }
        self.leading.transfer = Some(Transfer { has_begun: true, since: self.now, ..transfer });
        self.actions.push(Action::Transfer(transfer.target));
    }

    fn is_due(&self, due: Option<Instant>) -> bool {
        due.is_some_and(|due| due <= self.now)
    }

    fn time_of(&self, checks: u32) -> Duration {
        self.timing.election_timeout * checks / CHECKS_PER_TIMEOUT
    }
}
