//! The gate that every stream, vote, campaign and client request passes. It keeps the member's status and history.

pub(crate) mod incarnations;
pub(crate) mod handshake;
pub(crate) mod comparisons;
mod releases;
mod founding;
mod tracking;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use etcd_membership::{MemberId, Members};
use etcd_storage::LogOperation;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::UsedFeatures;
use crate::log::status_record::{Addresses, StatusRecord, encode};
use crate::log::store::LogView;
use crate::peers::gate::comparisons::Comparisons;
use crate::peers::gate::handshake::Handshake;
use crate::peers::gate::incarnations::{Claim, Incarnation, Incarnations};
use crate::recovery::history::{History, Origin};
use crate::recovery::member_status::{Event, MemberStatus};
use crate::runtime::tasks::Tasks;

/// The message for removed members, as in etcd.
const REMOVED: &str = "cannot process message from removed member";
/// The start of the message for a process that does not count as its member.
pub(crate) const ANOTHER_PROCESS: &str = "another process is member";
/// The most members that the gate remembers beside those of the log.
const MAX_CONTACTS: usize = 64;
/// The mark of the log for [`Gate::has_difference`]. Its value is one byte: 0 or 1.
const DIFFERENCE: &str = "difference";
/// The mark of the log for [`Gate::copied_at`].
const COPIED_AT: &str = "copied-at";

/// The other end of a stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Remote {
    pub(crate) id: MemberId,
    /// As it was when the stream was opened; `None` for [`Remote::dialed`].
    pub(crate) record: Option<StatusRecord>,
    /// `None` for [`Remote::dialed`].
    incarnation: Option<Incarnation>,
    /// This member's own for [`Remote::dialed`].
    protocol: u32,
}

impl Remote {
    pub(crate) fn new(id: MemberId, handshake: &Handshake) -> Remote {
        let Handshake { record, incarnation, protocol, .. } = *handshake;
        Remote { id, record: Some(record), incarnation: Some(incarnation), protocol }
    }

    /// The other end of a stream that this member has opened. It has no record or incarnation to
    /// check, since the task of that stream checks them.
    pub(crate) fn dialed(id: MemberId) -> Remote {
        Remote { id, record: None, incarnation: None, protocol: handshake::PROTOCOL }
    }

    /// The member and the process that the other end claims to be; `None` if that need not be
    /// verified.
    fn claim(&self) -> Option<Claim> {
        Some((self.id, self.incarnation?))
    }
}

/// Decides what this member may do, and with whom.
pub(crate) struct Gate {
    member: MemberId,
    incarnations: Incarnations,
    /// Invariant: a change is submitted to the log before it shows here. So it is on disk before any vote or entry
    /// that it allows.
    record: watch::Sender<StatusRecord>,
    /// Whether the member was removed, or its data must not be used.
    is_closed: AtomicBool,
    is_newcomer: AtomicBool,
    /// Whether no majority can have this member's state.
    is_disputed: AtomicBool,
    has_difference: AtomicBool,
    /// Set when the task that compares checksums starts.
    comparisons: OnceLock<Comparisons>,
    /// The members as applied here.
    members: watch::Receiver<Arc<Members>>,
    /// Whether the gate [records who has run](Gate::keep_participants), since the state machine does not.
    keeps_participants: bool,
    /// See [`StateMachine::used_features`](crate::StateMachine::used_features).
    pub(crate) features: UsedFeatures,
    state: Mutex<State>,
    log: LogView,
    tasks: Tasks,
}

#[derive(Default)]
struct State {
    /// The history with `participants`, as a leader sends them.
    encoded_history: Bytes,
    /// The members that are known to have led or followed.
    participants: BTreeSet<u64>,
    is_leader: bool,
    /// Whether another member has said in its handshake that it leads, or has a longer log.
    is_behind: bool,
    /// The last term in which this member led until the processes of a quorum of its followers ended.
    survived_term: Option<u64>,
    /// The members of the log. While it is empty, `stored`.
    addresses: Addresses,
    /// The members at the time when this one joined or rejoined without data.
    stored: Addresses,
    /// Further members that this one has heard of while it rejoins.
    contacts: Addresses,
    /// The members whose latest stream had no handshake that this release accepts.
    too_old: BTreeSet<u64>,
    /// The members whose handshake was accepted; `None` unless this one [waits for all founders](founding).
    answered: Option<BTreeSet<u64>>,
    /// The members of the log whose latest handshake shows another history, each with the time of that handshake.
    other_histories: BTreeMap<u64, Instant>,
}

impl Gate {
    pub(crate) fn new(
        member: MemberId,
        (mut record, addresses): (StatusRecord, Addresses),
        members: watch::Receiver<Arc<Members>>,
        log: LogView,
        tasks: Tasks,
    ) -> Gate {
        log.submit(record.save());
        // The log of a founder has its first entry by now. The new status is not stored: each start finds it again.
        let is_empty = record == StatusRecord::new(MemberStatus::Joining, Origin::None)
            && log.last().index == 0;
        if is_empty {
            record.status = record.status.after(Event::StartedEmpty);
        }
        let (encoded_history, stored) = (encode(&record.history), addresses.clone());
        let state = Mutex::new(State { encoded_history, addresses, stored, ..State::default() });
        let is_closed = AtomicBool::new(record.status == MemberStatus::Removed);
        Gate {
            member,
            incarnations: Incarnations::new(),
            record: watch::Sender::new(record),
            is_closed,
            is_newcomer: is_empty.into(),
            is_disputed: AtomicBool::default(),
            has_difference: log.mark(DIFFERENCE).is_some_and(|value| *value == [1]).into(),
            comparisons: OnceLock::new(),
            members,
            keeps_participants: false,
            features: UsedFeatures::default(),
            state,
            log,
            tasks,
        }
    }

    #[cfg(test)]
    pub(crate) fn of_active_member() -> Gate {
        let stored = (StatusRecord::new(MemberStatus::Active, Origin::Bootstrap), [].into());
        let (members, tasks) = (watch::channel(Arc::default()).1, Tasks::simulated(Arc::new(drop)));
        Gate::new(MemberId(1), stored, members, Default::default(), tasks)
    }

    pub(crate) fn incarnations(&self) -> &Incarnations {
        &self.incarnations
    }

    pub(crate) fn record(&self) -> StatusRecord {
        *self.record.borrow()
    }

    pub(crate) fn status(&self) -> MemberStatus {
        self.record().status
    }

    /// Completes when the status satisfies a condition.
    pub(crate) async fn wait_for(&self, condition: impl Fn(MemberStatus) -> bool) {
        // The wait cannot fail while `self` has the sender.
        drop(self.record.subscribe().wait_for(|record| condition(record.status)).await);
    }

    /// Whether the requests of clients must fail.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    pub(crate) fn is_disputed(&self) -> bool {
        self.is_disputed.load(Relaxed)
    }

    pub(crate) fn set_disputed(&self, is_disputed: bool) {
        self.is_disputed.store(is_disputed, Relaxed);
    }

    /// Whether this member knows of two different states, and no majority has confirmed its own since. That outlasts
    /// a restart, after which the member may be too far behind to find the difference again.
    pub(crate) fn has_difference(&self) -> bool {
        self.has_difference.load(Relaxed)
    }

    pub(crate) fn set_difference(&self, has_difference: bool) {
        if self.has_difference.swap(has_difference, Relaxed) != has_difference {
            let value = Bytes::from(vec![u8::from(has_difference)]);
            self.log.submit(LogOperation::Mark { name: DIFFERENCE, value });
        }
    }

    /// The index of the last snapshot that this member has begun to install although no majority had confirmed it.
    pub(crate) fn copied_at(&self) -> Option<u64> {
        Some(u64::from_be_bytes(*self.log.mark(COPIED_AT)?.first_chunk()?))
    }

    /// Stores [`Gate::copied_at`] durably.
    pub(crate) async fn record_unconfirmed_snapshot(&self, index: u64) {
        let value = Bytes::copy_from_slice(&index.to_be_bytes());
        self.log.write(LogOperation::Mark { name: COPIED_AT, value }).await;
    }

    pub(crate) fn set_comparisons(&self, comparisons: Comparisons) {
        self.comparisons.get_or_init(|| comparisons);
    }

    /// `None` during the start.
    pub(crate) fn comparisons(&self) -> Option<&Comparisons> {
        self.comparisons.get()
    }

    /// See [`Comparisons::is_confirmed`].
    pub(crate) fn is_confirmed(&self) -> bool {
        self.comparisons().is_some_and(Comparisons::is_confirmed)
    }

    /// Changes the status by an event.
    pub(crate) fn observe(&self, event: Event) {
        if let Event::LostEntry { .. } = event {
            self.is_newcomer.store(false, Relaxed);
        }
        self.update(|record| record.status = record.status.after(event));
    }

    /// Fails the member because its data must not be used again.
    pub(crate) fn report_damage(&self, reason: String) -> Status {
        self.is_closed.store(true, Relaxed);
        self.tasks.report_damage(reason);
        Status::data_loss("the data of this member do not fit those of its cluster")
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut StatusRecord)) {
        self.record.send_if_modified(|record| {
            let before = *record;
            change(record);
            if *record != before {
                self.save(*record);
                self.state.lock().encode_history(record.history);
                self.is_closed.fetch_or(record.status == MemberStatus::Removed, Relaxed);
            }
            *record != before
        });
    }

    /// Stores the record, unless this process may be an old copy, or the status is `Removed`. A
    /// reported removal may be wrong: it may come from a member that was forced into a new cluster,
    /// or concern an earlier member with this id.
    pub(crate) fn save(&self, record: StatusRecord) {
        if record.status != MemberStatus::Removed && !self.may_be_old_copy(record.status) {
            self.log.submit(record.save());
        }
    }

    /// Notes, and stores, that this member has applied its removal.
    pub(crate) fn record_removal(&self) {
        self.observe(Event::Removed);
        self.log.submit(self.record().save());
    }

    /// What this member tells `peer` when a stream is opened.
    pub(crate) fn handshake(&self, peer: MemberId) -> Handshake {
        let (record, last, receiver_ran) = (self.record(), self.log.last(), self.has_run(peer));
        let state = self.state.lock();
        let urls = state.addresses.get(&self.member.0).cloned().unwrap_or_default();
        Handshake {
            protocol: handshake::PROTOCOL,
            record,
            is_leader: state.is_leader,
            last,
            urls,
            receiver_ran,
            binds_terms: true,
            knows_roles: true,
            incarnation: self.incarnations.own,
            is_refused_as_copy: self.incarnations.is_refused_as_copy.load(Relaxed),
        }
    }

    /// The peer URLs of a member in this one's own data.
    pub(crate) fn urls_of(&self, id: MemberId) -> Vec<String> {
        let in_log = self.state.lock().addresses.get(&id.0).cloned();
        in_log
            .or_else(|| Some(self.members.borrow().get(id)?.peer_urls.clone()))
            .unwrap_or_default()
    }

    /// Whether this process has intact data that lack acknowledged entries, and no member has dialed it. It may be a
    /// copy, so it does not rejoin, and leaves its data as they are.
    pub(crate) fn may_be_old_copy(&self, status: MemberStatus) -> bool {
        matches!(status, MemberStatus::Rejoining { witness: Some(_) })
            && !self.incarnations.dialed.initialized()
            && self.log.last().term > 0
    }

    /// Whether this member has started empty, and nothing shows that it has lost data.
    pub(crate) fn is_newcomer(&self) -> bool {
        self.is_newcomer.load(Relaxed)
    }

    /// Whether a member is known to have run.
    pub(crate) fn has_run(&self, id: MemberId) -> bool {
        let has_published =
            self.members.borrow().get(id).is_some_and(|it| !it.client_urls.is_empty());
        has_published || self.state.lock().participants.contains(&id.0)
    }

    /// Learns from the handshake of a verified member, unless that member is refused.
    pub(crate) fn accept_handshake(
        &self,
        id: MemberId,
        handshake: Handshake,
    ) -> Result<Remote, Status> {
        let remote = Remote::new(id, &handshake);
        let Handshake { record: theirs, is_leader, last, urls, receiver_ran, .. } = handshake;
        let own = self.record();
        self.record_history(id, own.history, theirs.history);
        if is_leader && !own.history.matches(theirs.history) && self.has_always_been_alone() {
            return Err(self.report_damage(format!(
                "this member has bootstrapped a cluster of its own, but the leader {id} at {urls:?} counts it as a member: \
                 if it had lost its data, list all members in --initial-cluster; if the new cluster is wanted, stop \
                 the old members and remove the file member/damaged"
            )));
        }
        self.check(&remote)?;
        let is_ahead = is_leader || last > self.log.last();
        self.state.lock().is_behind |= is_ahead;
        if receiver_ran && !own.status.may_follow() {
            self.is_newcomer.store(false, Relaxed);
        }
        if receiver_ran && own.status == MemberStatus::Joining {
            // A restored state must not get the entries of the cluster that the snapshot came from.
            if ![Origin::None, theirs.history.origin].contains(&own.history.origin) {
                return Err(mismatch(own.history, theirs.history));
            }
            self.observe(Event::RanBefore);
        }
        if matches!(theirs.status, MemberStatus::Active | MemberStatus::CatchingUp { .. }) {
            self.record_participants(&[id.0]);
        }
        if own.history.is_unknown() && theirs.status == MemberStatus::Active {
            self.update(|own| own.history = own.history.following(theirs.history));
        }
        if !self.status().may_follow() {
            self.add_contacts([(id.0, urls)]);
        }
        self.record_answer(id);
        Ok(remote)
    }

    fn record_history(&self, id: MemberId, own: History, theirs: History) {
        let State { other_histories, addresses, .. } = &mut *self.state.lock();
        other_histories.retain(|other, _| *other != id.0 && addresses.contains_key(other));
        if !own.matches(theirs) && addresses.contains_key(&id.0) {
            other_histories.insert(id.0, Instant::now());
        }
    }

    /// Whether a member was refused for its history within this time, and has shown no other one since.
    pub(crate) fn has_other_history(&self, id: MemberId, within: Duration) -> bool {
        self.state.lock().other_histories.get(&id.0).is_some_and(|at| at.elapsed() <= within)
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.state.lock().is_behind
    }

    fn has_always_been_alone(&self) -> bool {
        let is_bootstrapped = self.record().history.origin == Origin::Bootstrap;
        let members = self.members.borrow();
        is_bootstrapped && members.len() == 1 && members.removed().len() == 0
    }

    /// Refuses members of other histories, processes that another one has replaced, releases that cannot apply the
    /// log, and all members once this one is removed.
    pub(crate) fn check(&self, remote: &Remote) -> Result<(), Status> {
        let own = self.record().history;
        match remote.record {
            _ if self.is_closed() => Err(Status::unavailable("the member is stopping")),
            Some(theirs) if !own.matches(theirs.history) => Err(mismatch(own, theirs.history)),
            _ if remote.claim().is_some_and(|it| !self.incarnations.is_admitted(it)) => {
                Err(Status::unavailable(format!("{ANOTHER_PROCESS} {} now", remote.id)))
            }
            _ => self.check_protocol(remote.id, remote.protocol),
        }
    }

    /// Refuses members that were removed from the cluster.
    pub(crate) fn check_removed(&self, remote: &Remote) -> Result<(), Status> {
        let is_removed = self.members.borrow().is_removed(remote.id);
        let is_same =
            |theirs: StatusRecord| self.record().history.shares_members_with(theirs.history);
        match is_removed && remote.record.is_none_or(is_same) {
            true => Err(Status::permission_denied(REMOVED)),
            false => Ok(()),
        }
    }

    /// Checks a stream that another member has opened. A rejoining member answers only others that rejoin, so the
    /// rest count it as down.
    pub(crate) fn check_incoming(&self, remote: &Remote) -> Result<(), Status> {
        self.check_removed(remote)?;
        self.check(remote)?;
        match remote.record {
            Some(StatusRecord { status: MemberStatus::Rejoining { .. }, .. }) => Ok(()),
            _ => self.check_may_follow(),
        }
    }

    pub(crate) fn check_may_follow(&self) -> Result<(), Status> {
        // Both ends of a stream log the error beside the other's id, so it names this member.
        let predicate = match self.status() {
            status if status.may_follow() => return Ok(()),
            MemberStatus::Removed => "was removed",
            _ if self.is_newcomer() => "is new, and has not joined yet",
            _ => "has lost data, and has not rejoined yet",
        };
        Err(Status::unavailable(format!("member {} {predicate}", self.member)))
    }

    /// Notes that this member was removed, or that this process is a copy, if that is why a call has failed.
    pub(crate) fn record_refusal(&self, status: &Status) {
        if status.code() == Code::PermissionDenied && status.message() == REMOVED {
            self.observe(Event::Removed);
        }
        if status.code() == Code::Unauthenticated && status.message().starts_with(ANOTHER_PROCESS) {
            self.incarnations.is_refused_as_copy.store(true, Relaxed);
        }
    }

    /// Notes that a member has dialed this process. Streams from its own id do not count: a copy
    /// may reach itself at a URL on `localhost`.
    pub(crate) fn record_dialed(&self, by: MemberId) {
        if by != self.member {
            self.incarnations.is_refused_as_copy.store(false, Relaxed);
            let _ = self.incarnations.dialed.set(());
        }
    }

    /// Notes that this member leads. Returns the history for its followers.
    pub(crate) fn lead(&self) -> Bytes {
        if self.status() == MemberStatus::Joining {
            self.take_part(History::of(Origin::Bootstrap));
        }
        self.state.lock().encoded_history.clone()
    }

    /// As [`Gate::follow`] for the result of the leader's [`Gate::lead`].
    pub(crate) fn follow_encoded(&self, history: &[u8]) -> Result<(), Status> {
        if self.status() == MemberStatus::Active && self.state.lock().encoded_history == history {
            return Ok(());
        }
        let unreadable = |_| Status::invalid_argument("the leader's history is unreadable");
        self.follow(serde_json::from_slice(history).map_err(unreadable)?)?;
        self.record_participants_of(history);
        Ok(())
    }

    /// Checks that this member may follow a leader, and takes the leader's history.
    pub(crate) fn follow(&self, leader: History) -> Result<(), Status> {
        self.check_may_follow()?;
        let own = self.record().history;
        if !own.matches(leader) {
            return Err(mismatch(own, leader));
        }
        self.take_part(leader);
        Ok(())
    }

    fn take_part(&self, leader: History) {
        self.update(|own| {
            own.status = own.status.after(Event::TookPart);
            own.history = own.history.following(leader);
        });
    }

    /// Sets whether this member leads, and the members of its log.
    pub(crate) fn set_role(&self, is_leader: bool, members: &Addresses) {
        let mut state = self.state.lock();
        state.is_leader = is_leader;
        if !members.is_empty() {
            state.addresses.clone_from(members);
        }
    }

    /// The members of the log. While that does not name this member, or this member may not
    /// campaign, all others that it knows of are added: the leader may be among them, and be unable
    /// to dial this member.
    pub(crate) fn members_to_dial(&self, mut in_log: Addresses) -> Addresses {
        if !in_log.contains_key(&self.member.0) || !self.status().may_campaign() {
            let state = self.state.lock();
            in_log.extend(state.stored.clone().into_iter().chain(state.contacts.clone()));
        }
        in_log
    }

    pub(crate) fn survived_term(&self) -> Option<u64> {
        self.state.lock().survived_term
    }

    pub(crate) fn set_survived_term(&self, term: Option<u64>) {
        self.state.lock().survived_term = term;
    }

    /// The members that this one knew before it began to rejoin.
    pub(crate) fn known_members(&self) -> BTreeSet<u64> {
        self.state.lock().addresses.keys().copied().collect()
    }

    /// The other members that a rejoining member can ask.
    pub(crate) fn contacts(&self) -> Addresses {
        let state = self.state.lock();
        let all = state.addresses.clone().into_iter().chain(state.contacts.clone());
        all.filter(|(id, _)| *id != self.member.0).collect()
    }

    pub(crate) fn add_contacts(&self, members: impl IntoIterator<Item = (u64, Vec<String>)>) {
        let contacts = &mut self.state.lock().contacts;
        for (id, urls) in members {
            if !urls.is_empty() && contacts.len() < MAX_CONTACTS {
                contacts.insert(id, urls);
            }
        }
    }
}

fn mismatch(own: History, theirs: History) -> Status {
    Status::failed_precondition(format!(
        "history mismatch: the data of two members have the same cluster ID, but different pasts ({own}; {theirs}); \
         stop the member whose data are not wanted, move its data directory away, and start it with \
         --initial-cluster-state=existing"
    ))
}
