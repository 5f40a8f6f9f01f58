//! Takes a member that has lost data back into its cluster. A new member enters in the same way, since it cannot know
//! that it is new. The membership does not change, so a rejoin that is given up costs the cluster nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_proto::raftpb::{Message, MessageType};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::leader::task::adapter::abstain;
use crate::log::store::LogView;
use crate::member_change::encoding::{
    ChangeRequest, ChangeResult, request_to_wire, result_from_wire,
};
use crate::member_change::reconfiguration::Context;
use crate::member_change::report::{self, ReportResponse};
use crate::openraft_metrics::OpenRaftMetrics;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::recovery::history::{History, Origin};
use crate::recovery::member_status::{Event, MemberStatus};
use crate::recovery::survey::{self, RejoinPoint, Undecided};
use crate::types::openraft_types::Vote;

/// This many election timeouts pass before a member logs why it cannot rejoin. The others may be electing a leader.
const QUIET_TIMEOUTS: u32 = 3;
/// The interval of these log lines.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// Connections by member id and peer URLs. They are kept between attempts to rejoin, since opening
/// one may take longer than an attempt.
type Connections = BTreeMap<(u64, Vec<String>), PeerConnection>;
/// The members that have answered.
type Responses = BTreeMap<u64, (PeerConnection, ReportResponse)>;

/// The task.
pub(crate) struct Rejoin {
    pub(crate) context: Context,
    pub(crate) log: LogView,
}

impl Rejoin {
    /// Rejoins whenever the member has lost data, until it is removed or raft stops.
    pub(crate) async fn run(self) {
        let gate = self.context.peers.gate();
        loop {
            gate.wait_for(|status| !status.may_campaign()).await;
            let step = match gate.status() {
                MemberStatus::Rejoining { .. } => self.rejoin_point().await,
                MemberStatus::CatchingUp { .. } => self.catch_up().await,
                _ => None,
            };
            if step.is_none() {
                return;
            }
        }
    }

    /// Asks the other members until it has a rejoin point: upper bounds of the term and the log
    /// that this member may have forgotten.
    async fn rejoin_point(&self) -> Option<()> {
        let Context { member, raft, peers, timing, .. } = &self.context;
        let gate = peers.gate();
        if !gate.is_newcomer() {
            self.wait_until_dialed().await;
            gate.save(gate.record());
            tracing::warn!(
                local_member_id = %member,
                "this member has lost data; it neither votes nor serves until it has rejoined"
            );
        }
        let mut log_at = Instant::now() + timing.election_timeout * QUIET_TIMEOUTS;
        let (mut connections, mut failures) = (Connections::new(), 0);
        let (RejoinPoint { term, floor }, history) = loop {
            match self.attempt(&mut connections, timing.report_timeout(failures)).await {
                Ok(found) => break found,
                Err(_) if gate.is_closed() => return None,
                Err(reason) if Instant::now() >= log_at => {
                    let verb = self.verb();
                    tracing::error!(local_member_id = %member, "cannot {verb}: {reason}");
                    log_at = Instant::now() + REMINDER_INTERVAL;
                }
                Err(_) => {}
            }
            failures = failures.saturating_add(1);
            sleep(timing.election_timeout / 2).await;
        };
        abstain(raft, term).await.ok()?;
        tracing::info!(term, %floor, "{}ed the cluster; catching up", self.verb());
        gate.update(|own| {
            own.history = own.history.following(history);
            own.status = own.status.after(Event::GotRejoinPoint { floor });
        });
        Some(())
    }

    /// What the log calls this step.
    fn verb(&self) -> &'static str {
        if self.context.peers.gate().is_newcomer() { "join" } else { "rejoin" }
    }

    /// Anyone can start a process with a member's flags, on no data or on a copy. Only the member is at its peer URLs.
    async fn wait_until_dialed(&self) {
        let Context { member, peers, timing, .. } = &self.context;
        let gate = peers.gate();
        let mut pause = timing.election_timeout * QUIET_TIMEOUTS;
        while timeout(pause, gate.incarnations().dialed.wait()).await.is_err() {
            let advice = match gate.may_be_old_copy(gate.status()) {
                true => "its data lack acknowledged entries: if they are a copy, stop it",
                false => "if they cannot, remove the member and add it again",
            };
            tracing::error!(
                local_member_id = %member,
                "cannot rejoin: no member has dialed this process, so it may not be the member; start the others, \
                 and let them reach its peer URLs; {advice}"
            );
            pause = REMINDER_INTERVAL;
        }
    }

    async fn catch_up(&self) -> Option<()> {
        let gate = self.context.peers.gate();
        let has_lost_data = !gate.is_newcomer();
        let mut metrics = OpenRaftMetrics::of(&self.context.raft);
        loop {
            gate.observe(Event::LogReached(self.log.last()));
            tokio::select! {
                () = gate.wait_for(|it| !matches!(it, MemberStatus::CatchingUp { .. })) => break,
                changed = metrics.changed() => changed.ok()?,
            }
        }
        if gate.status() == MemberStatus::Active && has_lost_data {
            tracing::info!("this member has caught up, and has its full vote again");
        }
        Some(())
    }

    /// Gets a rejoin point from the leader, or else from all members. The error tells an operator what to do.
    async fn attempt(
        &self,
        connections: &mut Connections,
        limit: Duration,
    ) -> Result<(RejoinPoint, History), String> {
        let (peers, mut earlier) = (&self.context.peers, std::mem::take(connections));
        for contact in peers.gate().contacts() {
            let open = || peers.temporary_connection(contact.0, &contact.1);
            let connection = earlier.remove(&contact).unwrap_or_else(open);
            connections.insert(contact, connection);
        }
        let asked = connections.iter().map(|((id, _), connection)| async move {
            Some((*id, (connection.clone(), ask(connection, limit).await?)))
        });
        let responses: Responses = join_all(asked).await.into_iter().flatten().collect();
        // The handshakes may have shown that a newcomer has run before.
        if !peers.gate().is_newcomer() {
            self.wait_until_dialed().await;
        }
        // Sorted so that the addresses from the longest log overwrite the others.
        let mut details: Vec<_> = responses.values().map(|(_, it)| &it.details).collect();
        details.sort_by_key(|details| details.report.last);
        peers.gate().add_contacts(details.iter().flat_map(|details| details.addresses.clone()));
        // A follower passes the request on to a leader that this member cannot dial.
        let leads_or_relays = |id: u64, vote: &Vote| {
            let leader = vote.leader_id.voted_for;
            vote.committed && (leader == id || !responses.contains_key(&leader))
        };
        for (_, (leader, _)) in
            responses.iter().filter(|(id, it)| leads_or_relays(**id, &it.1.vote))
        {
            if let Some(found) = self.ask_leader(leader, limit).await? {
                return Ok(found);
            }
        }
        self.survey(responses).await
    }

    /// Has the leader commit an entry without this member. `None` if it does not. The member at the connection answers
    /// once it has applied that entry, so its term and its log are upper bounds.
    async fn ask_leader(
        &self,
        leader: &PeerConnection,
        limit: Duration,
    ) -> Result<Option<(RejoinPoint, History)>, String> {
        let response = leader.call(Message {
            r#type: MessageType::MsgMemberChange.into(),
            context: request_to_wire(&ChangeRequest::RejoinPoint(self.context.member)),
            ..Message::default()
        });
        let response = timeout(self.context.timing.disk_timeout() + limit, response).await;
        let index = match response.ok().and_then(|response| result_from_wire(&response.ok()?)) {
            Some(ChangeResult::Applied(index)) => index,
            Some(ChangeResult::Rejected(etcd_membership::Error::IdExists)) => {
                return Err("another process runs with the id of this member; stop one".to_owned());
            }
            Some(ChangeResult::Rejected(error)) => return Err(format!("the leader says: {error}")),
            Some(ChangeResult::NotLeader) | None => return Ok(None),
        };
        let response = ask(leader, limit).await.filter(|response| response.last.index >= index);
        Ok(response.map(|ReportResponse { vote, last, details }| {
            (RejoinPoint { term: vote.leader_id.term, floor: last }, details.history)
        }))
    }

    async fn survey(&self, responses: Responses) -> Result<(RejoinPoint, History), String> {
        let Context { member, raft, peers, .. } = &self.context;
        let own = ReportResponse::own(raft, peers.gate()).await.ok_or("raft has stopped")?;
        // Only a member with an empty log trusts its list of members, which it got at this start.
        // The list in old data may be outdated.
        let expected =
            if own.last.index == 0 { peers.gate().known_members() } else { BTreeSet::new() };
        let (mut reports, mut history) = (BTreeMap::new(), peers.gate().record().history);
        let others = responses.into_iter().map(|(id, (_, response))| (id, response));
        for (id, response) in others.chain([(member.0, own)]) {
            let details = response.details;
            if !history.matches(details.history) {
                return Err("the other members have different histories; stop those whose data \
                            are not wanted"
                    .to_owned());
            }
            if details.history.origin != Origin::None {
                history = history.following(details.history);
            }
            reports.insert(id, details.report);
        }
        let found = match survey::rejoin_point(&reports, &expected) {
            Err(Undecided::NoData) if peers.gate().is_newcomer() => {
                survey::founding_point(&reports, &expected)
            }
            found => found,
        };
        found.map(|point| (point, history)).map_err(|undecided| self.advice(&undecided))
    }

    fn advice(&self, undecided: &Undecided) -> String {
        let contacts = self.context.peers.gate().contacts();
        let name = |id: &u64| {
            let urls = contacts.get(id).map(|urls| urls.join(",")).unwrap_or_default();
            format!("{} ({urls})", MemberId(*id))
        };
        let force = |best| {
            format!(
                "restart member {}, which has the longest log, with --force-new-cluster (in the Helm \
                 chart, run force_new_cluster on its pod), and add the others again",
                name(best)
            )
        };
        let is_newcomer = self.context.peers.gate().is_newcomer();
        let names = |ids: &BTreeSet<u64>| ids.iter().map(name).collect::<Vec<_>>().join(", ");
        match undecided {
            Undecided::NoData if is_newcomer => {
                "no member that has data answers; check that this member was added, and that the others run and can \
                 be reached"
                    .to_owned()
            }
            Undecided::Silent { members, best } if is_newcomer => format!(
                "no leader admits this member, and these members do not answer: {}; start them, and let this \
                 member reach them; only if they are lost and the cluster takes no writes, {}",
                names(members),
                force(best)
            ),
            Undecided::NoData => "no member that has its data answers; check that the others run \
                                  and can be reached; only if all have lost their data, stop all \
                                  and restore a snapshot on each"
                .to_owned(),
            Undecided::Silent { members, best } => format!(
                "the others have no leader, and these members do not answer: {}; start them, or \
                 give this member its data back; if both are lost, {}",
                names(members),
                force(best)
            ),
            Undecided::QuorumLost { best } => format!(
                "a quorum of the members has lost data, so acknowledged writes may be gone; give \
                 them their data back, or {}",
                force(best)
            ),
        }
    }
}

async fn ask(connection: &PeerConnection, limit: Duration) -> Option<ReportResponse> {
    let response = timeout(limit, connection.call(report::request())).await.ok()?.ok()?;
    ReportResponse::from_wire(&response)
}
