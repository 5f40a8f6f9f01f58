//! What this member sends to the others: entries, heartbeats, votes and snapshots.

mod acknowledged_log;
pub(crate) mod priorities;
mod thrifty;
mod append_stream;
mod heartbeats;
mod client;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use etcd_budget::Budget;
use etcd_leadership::{Leadership, Peer, Response, Timing};
use etcd_membership::{ClusterId, MemberId};
use etcd_peer_protocol::{Connector, ReverseCalls, ping_request};
use futures_util::future::join_all;
use futures_util::stream::AbortHandle;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Metrics;
use crate::peers::disk_space::DiskSpaces;
use crate::peers::gate::Gate;
use crate::peers::gate::incarnations::Incarnation;
use crate::peers::outbound::acknowledged_log::AcknowledgedLog;
use crate::peers::outbound::priorities::Priorities;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::peers::peer_stream::connection_driver::{ConnectionOptions, RequestHandler};
use crate::peers::peer_stream::probe::probe;
use crate::peers::peer_stream::route::{PeerUrls, Route};
use crate::runtime::tasks::Tasks;

pub(crate) use client::NetworkFactory;

/// What a connection is for. Each purpose has its own, so a large append never delays a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Entries.
    Append,
    /// Heartbeats, votes and read indexes: small and urgent.
    Control,
    /// Proposals on their way to the leader.
    Propose,
    /// Changes of the members on their way to the leader. They may take long.
    Change,
}

/// A stream of another member carries calls to that member until it has been silent for this many heartbeat intervals.
const REVERSE_IDLE_INTERVALS: u32 = 3;

/// How long a change of the members may wait for a quorum before its connection is closed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The connections to all other members. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    cluster: ClusterId,
    member: MemberId,
    version: &'static str,
    connector: Connector,
    /// Messages and queries go to it directly, so that no append wakes its task.
    leadership: Mutex<Leadership>,
    leadership_news: Notify,
    timing: Timing,
    /// The term in which this member leads, or zero.
    led_term: AtomicU64,
    metrics: Arc<Metrics>,
    tasks: Tasks,
    budget: Budget,
    disk_spaces: DiskSpaces,
    priorities: Priorities,
    reverse: ReverseCalls,
    /// Handles requests of other members on streams of this one. Set when this member has started.
    handler: Arc<OnceLock<RequestHandler>>,
    known: Mutex<KnownPeers>,
    /// The round trip of the latest heartbeat to any member.
    round_trip: Mutex<Duration>,
    gate: Arc<Gate>,
}

/// The other members that this one has had to do with.
#[derive(Default)]
struct KnownPeers {
    urls: HashMap<u64, PeerUrls>,
    connections: HashMap<(u64, Purpose), PeerConnection>,
    acknowledged: HashMap<u64, AcknowledgedLog>,
    /// The latest stream of entries to each.
    appends: HashMap<u64, AbortOnDrop>,
    /// For each member, a reference that can be upgraded while the latest request for its vote has
    /// no response.
    votes: HashMap<u64, Weak<()>>,
}

/// Fails a stream of entries when it is dropped. Openraft waits for the responses even of a stream that it has
/// closed, and a member whose disk hangs sends none.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Peers {
    pub(crate) fn new(
        (cluster, member, gate): (ClusterId, MemberId, Gate),
        version: &'static str,
        connector: Connector,
        timing: Timing,
        metrics: Arc<Metrics>,
        tasks: Tasks,
        budget: Budget,
    ) -> Peers {
        let shared = Shared {
            cluster,
            member,
            version,
            connector,
            leadership: Mutex::new(Leadership::new(timing, Instant::now())),
            leadership_news: Notify::new(),
            timing,
            led_term: AtomicU64::new(0),
            metrics,
            tasks,
            budget,
            disk_spaces: DiskSpaces::default(),
            priorities: Priorities::new(),
            reverse: ReverseCalls::new(timing.heartbeat_interval * REVERSE_IDLE_INTERVALS),
            handler: Arc::default(),
            known: Mutex::default(),
            round_trip: Mutex::default(),
            gate: Arc::new(gate),
        };
        Peers { shared: Arc::new(shared) }
    }

    pub(crate) fn member(&self) -> MemberId {
        self.shared.member
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// The connection to a member. `urls` are used for a member that is not known yet; those of others are kept by
    /// [`Peers::set_members`].
    pub(crate) fn connection(
        &self,
        member: u64,
        urls: &[String],
        purpose: Purpose,
    ) -> PeerConnection {
        let mut known = self.shared.known.lock();
        if let Some(connection) = known.connections.get(&(member, purpose)) {
            return connection.clone();
        }
        let down_for = known.control(member).map(PeerConnection::disconnected_for);
        let since = Instant::now() - down_for.unwrap_or_default();
        let connection = self.open(member, known.urls(member, urls), purpose, since);
        known.connections.insert((member, purpose), connection.clone());
        connection
    }

    /// A connection to a member that this one's log may not name. It is closed when it is dropped.
    pub(crate) fn temporary_connection(&self, member: u64, urls: &[String]) -> PeerConnection {
        self.open(member, PeerUrls::new(urls), Purpose::Change, Instant::now())
    }

    /// Finds out which process answers as a member, at the peer URLs in this one's own data.
    pub(crate) async fn probe(&self, member: MemberId) -> Option<Incarnation> {
        let route = self.route(member.0, PeerUrls::new(&self.gate().urls_of(member)));
        probe(route, self.shared.connector.clone(), self.shared.timing.max_wait()).await
    }

    /// Whether the admitted process of a member answers a ping on a stream that is open already.
    pub(crate) async fn answers_on_open_stream(&self, member: MemberId) -> bool {
        let connection = self.shared.known.lock().control(member.0).cloned();
        let Some(open) = connection.filter(|it| it.connected_since().is_some()) else {
            return false;
        };
        open.call(ping_request()).await.is_ok()
    }

    fn open(
        &self,
        member: u64,
        urls: PeerUrls,
        purpose: Purpose,
        since: Instant,
    ) -> PeerConnection {
        let shared = &self.shared;
        let response_timeout = match purpose {
            Purpose::Append | Purpose::Control | Purpose::Propose => shared.timing.disk_timeout(),
            Purpose::Change => CHANGE_TIMEOUT,
        };
        // Entries would get out of order if they changed streams at each short interruption. And a leader closes its
        // own stream to a member that it removes, before that member has the response.
        let reverse_after = match purpose {
            Purpose::Append | Purpose::Change => shared.timing.election_timeout,
            Purpose::Control | Purpose::Propose => Duration::ZERO,
        };
        // A leader would close the stream at a ping of a member that has just removed itself.
        let may_ping = purpose != Purpose::Change;
        let is_for_heartbeats = purpose == Purpose::Control;
        let options = ConnectionOptions {
            route: self.route(member, urls),
            connector: Connector {
                grpc: shared.connector.grpc.clone(),
                framed: shared.connector.framed.clone().filter(|_| may_ping),
            },
            response_timeout,
            timing: shared.timing,
            ping_interval: may_ping.then_some(shared.timing.heartbeat_interval),
            reverse: shared.reverse.clone(),
            reverse_after,
            is_for_heartbeats,
            handler: is_for_heartbeats.then(|| self.request_handler()),
            metrics: shared.metrics.peer(MemberId(member)),
        };
        PeerConnection::new(options, since, &shared.tasks)
    }

    /// Sets the members and their peer URLs. Connections use them from the next attempt to connect on; those to
    /// removed members are closed.
    pub(crate) fn set_members(&self, members: &BTreeMap<u64, Vec<String>>) {
        let mut known = self.shared.known.lock();
        known.urls.retain(|member, _| members.contains_key(member));
        known.connections.retain(|(member, _), _| members.contains_key(member));
        known.acknowledged.retain(|member, _| members.contains_key(member));
        known.votes.retain(|member, _| members.contains_key(member));
        known.appends.retain(|member, _| members.contains_key(member));
        self.shared.priorities.retain(|member| members.contains_key(member));
        for (member, urls) in members {
            known.urls(*member, urls).set(urls);
        }
    }

    /// Sends a message to each of these members to which this one has no stream. Only then does this member find out whether it
    /// can be reached. The result completes when all have answered or failed, and may be dropped.
    pub(crate) fn ping(&self, members: &BTreeMap<u64, Vec<String>>) -> impl Future + Send + use<> {
        let others = members.iter().filter(|(id, _)| **id != self.shared.member.0);
        let connections = others.map(|(id, urls)| self.connection(*id, urls, Purpose::Control));
        let pings = Vec::from_iter(connections.filter(|it| !it.is_connected()).map(|it| it.ping()));
        join_all(pings)
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.shared.gate
    }

    /// The entries that a member has acknowledged to this one.
    pub(crate) fn acknowledged(&self, member: u64) -> AcknowledgedLog {
        self.shared.known.lock().acknowledged.entry(member).or_default().clone()
    }

    /// Fails the appends that wait for a member. Openraft then starts anew, with a snapshot if it must.
    pub(crate) fn abort_appends(&self, member: u64) {
        self.shared.known.lock().appends.remove(&member);
    }

    /// Sets the term in which this member leads. The end of a term fails its streams of entries.
    pub(crate) fn set_led_term(&self, term: Option<u64>) {
        let before = self.shared.led_term.swap(term.unwrap_or(0), Ordering::Relaxed);
        if before != 0 && term.is_none() {
            self.shared.known.lock().appends.clear();
        }
    }

    fn leads_in(&self, term: u64) -> bool {
        self.shared.led_term.load(Ordering::Relaxed) == term
    }

    pub(crate) fn timing(&self) -> Timing {
        self.shared.timing
    }

    /// The state machine that decides who leads. No other lock may be taken while it is held.
    pub(crate) fn leadership(&self) -> MutexGuard<'_, Leadership> {
        self.shared.leadership.lock()
    }

    /// Notes a message of the leader of `term`.
    pub(crate) fn record_heartbeat(&self, leader: u64, term: u64) {
        if self.leadership().heard(Instant::now(), leader, term) {
            self.shared.leadership_news.notify_one();
        }
    }

    fn record_response(&self, response: Response) {
        if self.leadership().responded(Instant::now(), response) {
            self.shared.leadership_news.notify_one();
        }
    }

    /// Completes, for one caller, after a leader or a follower has ended its silence.
    pub(crate) async fn leadership_news(&self) {
        self.shared.leadership_news.notified().await;
    }

    /// What the connections show of a member.
    pub(crate) fn peer(&self, member: u64) -> Peer {
        let known = self.shared.known.lock();
        let connection = known.control(member);
        Peer {
            matched: 0,
            priority: self.priorities().of(member),
            has_disk_space: self.disk_spaces().may_lead(member),
            connected_since: connection.and_then(PeerConnection::connected_since),
            is_reachable: connection.is_some_and(PeerConnection::is_connected),
        }
    }

    /// The streams of other members on which this one may call them.
    pub(crate) fn reverse(&self) -> &ReverseCalls {
        &self.shared.reverse
    }

    /// Sets the handler of requests that other members send on streams of this one. Must be called once.
    pub(crate) fn set_request_handler(&self, handler: RequestHandler) {
        let is_first = self.shared.handler.set(handler).is_ok();
        debug_assert!(is_first, "a member starts once");
    }

    /// Passes requests to the handler, once it is set.
    fn request_handler(&self) -> RequestHandler {
        let handler = self.shared.handler.clone();
        Arc::new(move |request| match handler.get() {
            Some(handler) => handler(request),
            None => Box::pin(std::future::ready(None)),
        })
    }

    /// The round trip of the latest heartbeat to any member.
    pub(crate) fn round_trip(&self) -> Duration {
        *self.shared.round_trip.lock()
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.shared.cluster
    }

    /// Whether a member still owes its response to this one's latest request for a vote.
    pub(crate) fn awaits_vote(&self) -> bool {
        self.shared.known.lock().votes.values().any(|pending| pending.strong_count() > 0)
    }

    /// The free disk space of the members.
    pub(crate) fn disk_spaces(&self) -> &DiskSpaces {
        &self.shared.disk_spaces
    }

    pub(crate) fn priorities(&self) -> &Priorities {
        &self.shared.priorities
    }

    /// The metrics of the consensus.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Whether the connection for heartbeats and votes to this member has been up all the time since then.
    pub(crate) fn is_connected_since(&self, member: u64, moment: Instant) -> bool {
        let known = self.shared.known.lock();
        known
            .control(member)
            .and_then(PeerConnection::connected_since)
            .is_some_and(|since| since < moment)
    }

    /// The connection to a member, if only a stream which that member has opened links the two.
    pub(crate) fn reverse_only(&self, member: u64) -> Option<PeerConnection> {
        let known = self.shared.known.lock();
        let is_reverse =
            |it: &&PeerConnection| !it.is_connected() && it.connected_since().is_some();
        known.control(member).filter(is_reverse).cloned()
    }

    /// Whether a member has answered this one at its current peer URLs.
    pub(crate) fn has_answered(&self, member: u64) -> bool {
        self.shared.known.lock().urls.get(&member).is_some_and(PeerUrls::have_answered)
    }

    /// How long the connection for heartbeats to this member has been down.
    pub(crate) fn disconnected_for(&self, member: u64) -> Duration {
        let known = self.shared.known.lock();
        known.control(member).map_or(Duration::ZERO, PeerConnection::disconnected_for)
    }

    fn route(&self, member: u64, urls: PeerUrls) -> Route {
        Route {
            cluster: self.shared.cluster,
            from: self.shared.member,
            to: MemberId(member),
            urls,
            version: self.shared.version,
            gate: self.shared.gate.clone(),
        }
    }
}

impl KnownPeers {
    fn control(&self, member: u64) -> Option<&PeerConnection> {
        self.connections.get(&(member, Purpose::Control))
    }

    /// The peer URLs of a member; `urls` if it is not known yet.
    fn urls(&mut self, member: u64, urls: &[String]) -> PeerUrls {
        self.urls.entry(member).or_insert_with(|| PeerUrls::new(urls)).clone()
    }
}
