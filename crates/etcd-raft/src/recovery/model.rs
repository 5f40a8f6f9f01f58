//! A model of Raft with changes of the members and loss of data, for the model checker stateright.
//!
//! A request and its response are one step. Candidates and leaders keep counting the votes and acknowledgements of a
//! member that has lost them since, which covers delayed responses. Any step may be left out for ever, which covers
//! crashes and partitions. A promotion or a campaign may come at any time, which covers those that a leader starts.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use super::member_status::{Event, MemberStatus};
use super::survey::{self, RejoinPoint, Report};
use crate::Position;

/// A set of members, one bit each.
pub(super) type Set = u8;

pub(super) const ONE_HISTORY: &str = "each term has one leader, which has all committed entries";
pub(super) const FRESH_READS: &str = "a confirmed read index covers all committed entries";

/// The start and the bounds of a check.
#[derive(Debug, Clone)]
pub(super) struct Protocol {
    pub(super) members: usize,
    /// The voters after each of the first entries. Member 0 has committed them in term 1, and still leads. The last
    /// member lacks the last of them.
    pub(super) first_entries: &'static [Set],
    pub(super) campaigns: u8,
    pub(super) losses: u8,
    /// Writes and changes of the members. The entries of new leaders and of rejoins come on top.
    pub(super) proposals: u8,
    pub(super) defect: Option<Defect>,
}

/// A rule that is taken out, to show that the checker notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Defect {
    CampaignsWhileCatchingUp,
    VotesWithoutData,
    RejoinsBeforeTheCommit,
    LearnersConfirmReads,
    /// A leader counts as the last one although members that have lost their data have elected a later one.
    TrustsADeposedLeader,
    /// An empty member that is no founder takes itself for new.
    TrustsAnEmptyMember,
}

/// An entry, with the membership after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Entry {
    term: u8,
    voters: Set,
    members: Set,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Role {
    Follower,
    Candidate {
        votes: Set,
    },
    /// By member: the length of its log as acknowledged, and the index of the entry for its rejoin, or 0.
    Leader {
        matched: [u8; 5],
        rejoin_points: [u8; 5],
    },
}

/// A member grants one vote in a term, and only as it enters that term: so `term` is its whole hard state.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Node {
    status: MemberStatus,
    term: u8,
    role: Role,
    log: Vec<Entry>,
    commit: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct State {
    nodes: Vec<Node>,
    /// What is left of the bounds.
    campaigns: u8,
    losses: u8,
    proposals: u8,
    /// The committed entries, each with the term in which it was committed.
    committed: Vec<(Entry, u8)>,
    terms_with_leader: Set,
    is_violated: bool,
}

/// What one member does to another one, or to itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Campaign,
    Write,
    Wipe,
    Survey,
    RequestVote,
    Replicate,
    /// Adds the other member, gives it its vote, or removes it.
    Change,
    /// Finds that the other member's disk has gone back by one entry.
    FindOldCopy,
    BeginRejoinPoint,
    EndRejoinPoint,
}

fn is_quorum(set: Set, voters: Set) -> bool {
    (set & voters).count_ones() > voters.count_ones() / 2
}

fn ids(set: Set) -> BTreeSet<u64> {
    (0..8).filter(|id| set & 1 << id != 0).collect()
}

impl Node {
    fn entry(&self, index: usize) -> Entry {
        self.log[..index].last().copied().unwrap_or_default()
    }

    fn latest(&self) -> Entry {
        self.entry(self.log.len())
    }

    fn last(&self) -> Position {
        Position { term: self.latest().term.into(), index: self.log.len() as u64 }
    }

    fn enter(&mut self, term: u8) {
        (self.term, self.role) = (self.term.max(term), Role::Follower);
    }

    fn observe(&mut self, event: Event) {
        self.status = self.status.after(event).after(Event::LogReached(self.last()));
    }

    fn report(&self, may_be_last: bool) -> Report {
        let (committed, latest) = (self.entry(self.commit), self.latest());
        let voters = [ids(committed.voters), ids(latest.voters)];
        let members = ids(committed.members | latest.members);
        let is_last_leader = may_be_last && matches!(self.role, Role::Leader { .. });
        let (status, term) = (self.status, self.term.into());
        Report { status, term, last: self.last(), voters, members, is_last_leader }
    }

    fn rejoin(&mut self, rejoin_point: RejoinPoint) {
        self.enter(rejoin_point.term as u8);
        self.observe(Event::GotRejoinPoint { floor: rejoin_point.floor });
    }
}

impl State {
    fn campaign(&mut self, id: usize, defect: Option<Defect>) -> Option<()> {
        self.campaigns = self.campaigns.checked_sub(1)?;
        let node = &mut self.nodes[id];
        let is_ungated = defect == Some(Defect::CampaignsWhileCatchingUp);
        let is_voter = (node.latest().voters | node.entry(node.commit).voters) & 1 << id != 0;
        (is_voter && (node.status.may_campaign() || is_ungated)).then_some(())?;
        (node.term, node.role) = (node.term + 1, Role::Candidate { votes: 0 });
        self.count_vote(id, id)
    }

    fn request_vote(&mut self, id: usize, other: usize, defect: Option<Defect>) -> Option<()> {
        let (term, last, voter) =
            (self.nodes[id].term, self.nodes[id].last(), &mut self.nodes[other]);
        let may_vote = voter.status.may_vote_for(last) || defect == Some(Defect::VotesWithoutData);
        (may_vote && term > voter.term && last >= voter.last()).then_some(())?;
        voter.enter(term);
        self.count_vote(id, other)
    }

    fn count_vote(&mut self, id: usize, voter: usize) -> Option<()> {
        let node = &mut self.nodes[id];
        let latest = node.latest();
        let Role::Candidate { votes } = &mut node.role else { return None };
        *votes |= 1 << voter;
        if !is_quorum(*votes, latest.voters) {
            return Some(());
        }
        node.role = Role::Leader { matched: [0; 5], rejoin_points: [0; 5] };
        self.is_violated |= self.terms_with_leader & 1 << node.term != 0;
        self.terms_with_leader |= 1 << node.term;
        self.append(id, latest)
    }

    fn append(&mut self, id: usize, entry: Entry) -> Option<()> {
        let node = &mut self.nodes[id];
        node.log.push(Entry { term: node.term, ..entry });
        self.acknowledge(id, id, self.nodes[id].log.len())
    }

    fn acknowledge(&mut self, id: usize, other: usize, length: usize) -> Option<()> {
        let node = &mut self.nodes[id];
        let voters = node.latest().voters;
        let Role::Leader { matched, .. } = &mut node.role else { return None };
        matched[other] = length as u8;
        for index in node.commit + 1..=node.log.len() {
            let holders = (0..5).filter(|id| usize::from(matched[*id]) >= index).map(|id| 1 << id);
            if node.log[index - 1].term == node.term && is_quorum(holders.sum(), voters) {
                node.commit = index;
            }
        }
        for (index, entry) in node.log[..node.commit].iter().enumerate() {
            match self.committed.get(index) {
                Some((committed, _)) => self.is_violated |= committed != entry,
                None => self.committed.push((*entry, node.term)),
            }
        }
        Some(())
    }

    /// Sends the next entry that a follower lacks, or else a heartbeat.
    fn replicate(&mut self, id: usize, other: usize) -> Option<()> {
        let [leader, follower] = self.nodes.get_disjoint_mut([id, other]).ok()?;
        let is_member = leader.latest().members & 1 << other != 0;
        (is_member && follower.status.may_follow() && leader.term >= follower.term).then_some(())?;
        follower.enter(leader.term);
        let mut length = leader.log.iter().zip(&follower.log).take_while(|(a, b)| a == b).count();
        if let Some(next) = leader.log.get(length) {
            self.is_violated |= length < follower.commit;
            follower.log.truncate(length);
            follower.log.push(*next);
            length += 1;
        }
        follower.commit = follower.commit.max(leader.commit.min(length)).min(follower.log.len());
        follower.observe(Event::TookPart);
        self.acknowledge(id, other, length)
    }

    fn change(&mut self, id: usize, other: usize) -> Option<()> {
        self.proposals = self.proposals.checked_sub(1)?;
        let (leader, member) = (&self.nodes[id], 1 << other);
        let mut entry = leader.latest();
        // The previous change and an entry of this term are committed.
        (leader.entry(leader.commit) == entry && entry.voters != member).then_some(())?;
        if entry.members & member == 0 {
            // The id of a removed member is never used again.
            leader.log.iter().all(|entry| entry.members & member == 0).then_some(())?;
            entry.members |= member;
        } else if entry.voters & member == 0 {
            entry.voters |= member;
        } else {
            (entry.voters, entry.members) = (entry.voters & !member, entry.members & !member);
        }
        self.append(id, entry)
    }

    /// Leaves a member with the first `length` entries, and the term of the last of them.
    fn lose(&mut self, id: usize, length: usize) -> Option<&mut Node> {
        self.losses = self.losses.checked_sub(1)?;
        for node in &mut self.nodes {
            // The response to an earlier request went to the process that has ended.
            if let Role::Leader { rejoin_points, .. } = &mut node.role {
                rejoin_points[id] = 0;
            }
        }
        let node = &mut self.nodes[id];
        node.log.truncate(length);
        (node.term, node.role, node.commit) =
            (node.latest().term, Role::Follower, node.commit.min(length));
        Some(node)
    }

    /// An old copy is covered only if the leader of the latest term finds it before the member takes another step.
    fn find_old_copy(&mut self, id: usize, other: usize) -> Option<()> {
        let leader = &self.nodes[id];
        let Role::Leader { matched, .. } = leader.role else { return None };
        let is_latest = self.terms_with_leader >> leader.term == 1;
        (is_latest && self.nodes[other].status == MemberStatus::Active).then_some(())?;
        let index = usize::from(matched[other]);
        let entry = Position { term: leader.entry(index).term.into(), index: index as u64 };
        self.lose(other, index.checked_sub(1)?)?
            .observe(Event::LostEntry { leader: id as u64, entry });
        Some(())
    }

    fn begin_rejoin_point(&mut self, id: usize, other: usize) -> Option<()> {
        let leader = &mut self.nodes[id];
        let Role::Leader { rejoin_points, .. } = &mut leader.role else { return None };
        (std::mem::replace(&mut rejoin_points[other], leader.log.len() as u8 + 1) == 0)
            .then_some(())?;
        self.append(id, self.nodes[id].latest())
    }

    fn end_rejoin_point(&mut self, id: usize, other: usize, defect: Option<Defect>) -> Option<()> {
        let leader = &mut self.nodes[id];
        let Role::Leader { rejoin_points, .. } = &mut leader.role else { return None };
        let index = usize::from(std::mem::take(&mut rejoin_points[other]));
        let is_done = index <= leader.commit || defect == Some(Defect::RejoinsBeforeTheCommit);
        let rejoin_point = RejoinPoint { term: leader.term.into(), floor: leader.last() };
        (index > 0 && is_done).then(|| self.nodes[other].rejoin(rejoin_point))
    }

    /// All members but `silent` report. `silent` may be the member itself, which then hears all.
    fn survey(&mut self, id: usize, silent: usize, defect: Option<Defect>) -> Option<()> {
        let heard =
            self.nodes.iter().enumerate().filter(|(other, _)| *other == id || *other != silent);
        // The model has no time, so it takes for granted what a leader concludes from closed connections.
        let may_be_last = |node: &Node| {
            self.terms_with_leader >> node.term == 1 || defect == Some(Defect::TrustsADeposedLeader)
        };
        let reports =
            heard.map(|(other, node)| (other as u64, node.report(may_be_last(node)))).collect();
        // The operator has listed the current members, and has not wiped the only voter.
        let (current, _) = self.committed.last()?;
        (current.voters != 1 << id).then_some(())?;
        self.nodes[id].rejoin(survey::rejoin_point(&reports, &ids(current.members)).ok()?);
        Some(())
    }

    /// Whether each leader that a quorum would confirm now has a read index that covers all commits. Any member, with
    /// or without a vote, serves a read once it has applied that index.
    fn has_fresh_reads(&self, defect: Option<Defect>) -> bool {
        let mut leaders = self.nodes.iter().filter(|node| matches!(node.role, Role::Leader { .. }));
        leaders.all(|leader| {
            let Entry { voters, members, .. } = leader.latest();
            let asked = if defect == Some(Defect::LearnersConfirmReads) { members } else { voters };
            let confirming = self.nodes.iter().enumerate().filter(|(id, node)| {
                asked & 1 << id != 0 && node.status.may_follow() && node.term <= leader.term
            });
            let first_of_term = leader.log.partition_point(|entry| entry.term < leader.term) + 1;
            confirming.count() <= voters.count_ones() as usize / 2
                || leader.commit.max(first_of_term) >= self.committed.len()
        })
    }

    fn has_one_history(&self) -> bool {
        let mut leaders = self.nodes.iter().filter(|node| matches!(node.role, Role::Leader { .. }));
        let is_complete = |leader: &Node| {
            let mut committed = self.committed.iter().enumerate();
            committed
                .all(|(at, (entry, term))| *term > leader.term || leader.log.get(at) == Some(entry))
        };
        !self.is_violated && leaders.all(is_complete)
    }
}

impl Protocol {
    /// The status of a member that starts without data. A founder hears from a peer that it has run. Any other member may
    /// meet only peers that do not know that.
    fn empty_status(&self, id: usize) -> MemberStatus {
        let is_founder = self.first_entries[0] & 1 << id != 0;
        match self.defect {
            _ if is_founder => MemberStatus::Joining.after(Event::RanBefore),
            Some(Defect::TrustsAnEmptyMember) => MemberStatus::Joining,
            _ => MemberStatus::Joining.after(Event::StartedEmpty),
        }
    }
}

impl Model for Protocol {
    type State = State;
    type Action = (Step, usize, usize);

    fn init_states(&self) -> Vec<State> {
        let entries =
            self.first_entries.iter().map(|&voters| Entry { term: 1, voters, members: voters });
        let log: Vec<_> = entries.collect();
        let (mut nodes, mut matched) = (Vec::new(), [0; 5]);
        for (id, matched) in matched.iter_mut().enumerate().take(self.members) {
            let is_member = log[log.len() - 1].members & 1 << id != 0;
            let commit =
                if is_member { log.len() - usize::from(id + 1 == self.members) } else { 0 };
            let status = if is_member { MemberStatus::Active } else { self.empty_status(id) };
            nodes.push(Node {
                status,
                term: 1,
                role: Role::Follower,
                log: log[..commit].to_vec(),
                commit,
            });
            *matched = commit as u8;
        }
        nodes[0].role = Role::Leader { matched, rejoin_points: [0; 5] };
        let committed = log.into_iter().map(|entry| (entry, 1)).collect();
        let Protocol { campaigns, losses, proposals, .. } = *self;
        vec![State {
            nodes,
            campaigns,
            losses,
            proposals,
            committed,
            terms_with_leader: 1 << 1,
            is_violated: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        use Step::*;
        for (id, node) in state.nodes.iter().enumerate() {
            actions.extend([(Campaign, id, id), (Wipe, id, id)]);
            for (other, Node { status, .. }) in state.nodes.iter().enumerate() {
                let steps: &[Step] = match node.role {
                    Role::Follower if node.status.may_follow() => &[],
                    Role::Follower => &[Survey],
                    Role::Candidate { .. } => &[RequestVote],
                    Role::Leader { .. } if other == id => &[Write, Change],
                    Role::Leader { .. } if status.may_follow() => &[Replicate, Change, FindOldCopy],
                    Role::Leader { .. } => &[BeginRejoinPoint, EndRejoinPoint, Change],
                };
                actions.extend(steps.iter().map(|step| (*step, id, other)));
            }
        }
        actions.retain(|(step, ..)| match step {
            Campaign => state.campaigns > 0,
            Wipe | FindOldCopy => state.losses > 0,
            Write | Change => state.proposals > 0,
            _ => true,
        });
    }

    fn next_state(&self, state: &State, (step, id, other): Self::Action) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Campaign => next.campaign(id, self.defect)?,
            Step::Write => {
                next.proposals -= 1;
                next.append(id, state.nodes[id].latest())?;
            }
            Step::Wipe => next.lose(id, 0)?.status = self.empty_status(id),
            Step::Survey => next.survey(id, other, self.defect)?,
            Step::RequestVote => next.request_vote(id, other, self.defect)?,
            Step::Replicate => next.replicate(id, other)?,
            Step::Change => next.change(id, other)?,
            Step::FindOldCopy => next.find_old_copy(id, other)?,
            Step::BeginRejoinPoint => next.begin_rejoin_point(id, other)?,
            Step::EndRejoinPoint => next.end_rejoin_point(id, other, self.defect)?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Protocol>> {
        vec![
            Property::always(ONE_HISTORY, |_, state: &State| state.has_one_history()),
            Property::always(FRESH_READS, |model: &Protocol, state: &State| {
                state.has_fresh_reads(model.defect)
            }),
            Property::sometimes("all members recover", |_, state: &State| {
                state.losses == 0 && state.nodes.iter().all(|node| node.status.may_campaign())
            }),
        ]
    }
}
