//! Who leads, as a state machine: the time, a [`View`] and an [`Event`] go in, and [`Action`]s come out.
//!
//! - [`Leadership`] is the state machine of one member. `rules.rs` says when it campaigns, refuses a candidate, steps
//!   down and hands over. The other files keep the records that the rules read.
//! - [`Timing`] derives the timeouts of elections, leaders and connections from the two times that the user sets.
//!
//! Never in it: a task, a clock, a lock, the network, a type of openraft.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod timing;
mod interface;
mod leader_liveness;
mod quorum;
mod progress;
mod tenures;
mod roles;
mod rules;
#[cfg(test)]
mod scripts;

use std::time::Duration;

pub use interface::{
    Action, Candidacy, Event, Fallback, Peer, Ping, Reason, Response, ResponseKind, View, Vote,
};
use leader_liveness::LeaderLiveness;
use progress::{CHECKS_PER_TIMEOUT, ProgressChecks};
use quorum::Quorum;
use roles::{Election, Following, Leading};
use tenures::Tenures;
pub use timing::{MIN_PAUSE, Timing};
use tokio::time::Instant;

/// The state machine of one member.
pub struct Leadership {
    timing: Timing,
    /// The time and the view of the last step.
    now: Instant,
    view: View,
    /// The actions of the current step.
    actions: Vec<Action>,
    /// Periodic checks are counted, not timed, so a pause of the process counts once.
    checks: u32,
    next_check: Instant,
    liveness: LeaderLiveness,
    quorum: Quorum,
    /// When this member was last elected, or confirmed by a quorum.
    led_at: Option<Instant>,
    election: Election,
    /// It starts anew with each epoch of [`LeaderLiveness`].
    following: Following,
    /// Both start anew when this member begins or ceases to lead.
    leading: Leading,
    progress: ProgressChecks,
    tenures: Tenures,
}

impl Leadership {
    /// The first step must be [`Event::Started`].
    pub fn new(timing: Timing, now: Instant) -> Leadership {
        Leadership {
            timing,
            now,
            view: View::default(),
            actions: Vec::new(),
            checks: 0,
            next_check: now,
            liveness: LeaderLiveness::new(timing.leader_timeout()),
            quorum: Quorum::new(timing.election_timeout),
            led_at: None,
            election: Election::new(now),
            following: Following::default(),
            leading: Leading::default(),
            progress: ProgressChecks::default(),
            tenures: Tenures::new(timing.long_tenure()),
        }
    }

    /// Applies the rules. A step is due at [`Leadership::next_step`], and when the vote, the leader or the members
    /// change, the connection to the leader breaks, or a follower responds while [a transfer waits for
    /// it](Leadership::prepares_transfer).
    pub fn step(&mut self, now: Instant, view: View, event: Event) -> Vec<Action> {
        self.observe(now, view);
        self.handle(event);
        self.campaign();
        self.watch_leader();
        if self.view.leads {
            self.send_heartbeats();
            self.continue_transfer();
        }
        if now >= self.next_check {
            self.next_check = now + self.timing.election_timeout / CHECKS_PER_TIMEOUT;
            self.checks = self.checks.wrapping_add(1);
            self.check();
        }
        std::mem::take(&mut self.actions)
    }

    /// When the next timer expires.
    pub fn next_step(&self) -> Instant {
        let timers = [self.election_due(), self.ping_due(), self.replacement_due()];
        let timers = timers.into_iter().chain([self.heartbeat_due(), self.transfer_due()]);
        timers.flatten().fold(self.next_check, Instant::min)
    }

    fn observe(&mut self, now: Instant, view: View) {
        if self.view.leads {
            self.led_at = self.led_at.max(self.quorum.responded(now, &self.view));
        }
        let before = std::mem::replace(&mut self.view, view);
        self.now = now;
        if before.led_term() != self.view.led_term() {
            self.leading = Leading::default();
            self.progress = ProgressChecks::default();
            if self.view.leads {
                self.led_at = Some(now);
                self.quorum.silent_time(now, &self.view, self.view.vote.term);
            }
        }
        self.observe_election(&before);
    }

    /// Notes a message of the leader of `term`. Returns whether a step is due.
    pub fn heard(&mut self, now: Instant, leader: u64, term: u64) -> bool {
        let is_new_epoch = self.liveness.heartbeat(now, leader, term);
        if is_new_epoch {
            self.following = Following::default();
        }
        is_new_epoch
    }

    /// Notes that a follower has accepted a request. Returns whether a step is due.
    pub fn responded(&mut self, now: Instant, response: Response) -> bool {
        self.quorum.record(now, &self.view, response)
    }

    /// Notes that a connection to a member broke.
    pub fn disconnected(&mut self, now: Instant, member: u64) {
        self.liveness.disconnected(now, member);
    }

    /// Whether `leader` counted as alive at `moment` or later. That lasts for [`Timing::leader_timeout`] after its last
    /// message, or, if it is this member, after the last response of a quorum.
    pub fn was_alive_since(&self, now: Instant, leader: u64, moment: Instant) -> bool {
        let last = match leader == self.view.id {
            true => self.quorum.responded(now, &self.view),
            false => self.liveness.last_heartbeat_of(leader),
        };
        last.is_some_and(|last| self.liveness.is_recent(last, moment))
    }

    /// Whether any leader was alive within the timeout. This member's own election counts too.
    pub fn had_recent_leader(&self, now: Instant) -> bool {
        let last = self.liveness.last_heartbeat().max(self.led_at);
        last.is_some_and(|last| self.liveness.is_recent(last, now))
    }

    /// The epoch of the other member that leads, if this one has heard it. It changes with the term, and after each
    /// silence.
    pub fn epoch(&self) -> Option<u64> {
        self.followed().and(self.liveness.last()).map(|last| last.epoch)
    }

    /// The other member that leads, if this one has heard it in its term. It may be silent by now.
    fn followed(&self) -> Option<u64> {
        let last = self.liveness.last().filter(|last| last.term == self.view.vote.term)?;
        self.view.leader.filter(|leader| *leader == last.leader && *leader != self.view.id)
    }

    /// The leader at the last step, if it was alive.
    fn leader(&self) -> Option<u64> {
        let leader = self.followed().or(self.view.leads.then_some(self.view.id));
        leader.filter(|leader| self.was_alive_since(self.now, *leader, self.now))
    }

    /// Whether no connection to this leader was found broken since then.
    pub fn is_connected_since(&self, leader: u64, moment: Instant) -> bool {
        self.liveness.is_connected_since(leader, moment)
    }

    /// The latest time after which a quorum still followed this member in its current term.
    pub fn confirmed(&self, now: Instant) -> Option<Instant> {
        self.quorum.confirmed(now, &self.view)
    }

    /// The sum of the gaps of over an election timeout between the responses of a quorum in `term`, with the current one.
    pub fn time_without_quorum(&mut self, now: Instant, term: u64) -> Duration {
        self.quorum.silent_time(now, &self.view, term)
    }

    /// How long a follower took for its last responses to this member.
    pub fn response_time(&self, follower: u64) -> Duration {
        self.quorum.follower(follower).map_or(Duration::ZERO, |it| it.response_time())
    }

    /// Whether a member has kept up with this leader for this many election timeouts.
    pub fn has_kept_up(&self, member: u64, timeouts: u32) -> bool {
        self.progress.has_kept_up(member, timeouts)
    }
}
