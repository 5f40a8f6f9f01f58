//! Finds the members of a cluster, and looks at each twice.

use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

use etcd_cli::{Failure, printable};
use etcd_client_core::Client;
use etcd_client_core::config::{Config, Credentials};
use etcd_client_core::member_urls::without_shared;
use etcd_client_core::metrics_urls::MetricsUrls;
use etcd_console::Result;
use etcd_proto::clientspb::{ClientListRequest, ClientListResponse};
use etcd_proto::etcdserverpb as pb;
use futures_util::future::{OptionFuture, join_all, select_ok};

use super::endpoints::{self, Endpoint};
use super::key_differences::KeyDifferences;
use super::key_hashes;
use super::sample::Sample;
use super::unlisted;
use crate::commands::access::tenant;

pub(super) struct Survey {
    /// By name.
    pub(super) members: Vec<Member>,
    /// Why no endpoint has listed the members. Then `members` has only the endpoints that answer.
    pub(super) list_error: Option<String>,
    pub(super) has_quorum: bool,
    /// Empty if the cluster does not list them.
    pub(super) tenants: pb::TenantListResponse,
    /// A client of the leader, or else of a voter that answers; `None` without a quorum.
    pub(super) voter: Option<Client>,
    /// The endpoints of the command at which nothing has answered.
    pub(super) silent_endpoints: Vec<Endpoint>,
    /// The URLs of members that belong to another cluster than `members`, or lead beside one of those.
    pub(super) strangers: Vec<String>,
    /// See [`key_hashes::take`].
    pub(super) key_hashes: Option<Vec<(String, u32)>>,
    /// Empty unless the members are known to differ.
    pub(super) key_differences: KeyDifferences,
}

pub(super) struct Member {
    /// Its client URL is an endpoint of the command, if it answers only there.
    pub(super) record: pb::Member,
    pub(super) first: Sample,
    pub(super) last: Sample,
    /// `None` if it does not tell this user, or cannot.
    pub(super) clients: Option<ClientListResponse>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Serving,
    Unstarted,
    Down,
    /// It does not answer here, but may serve.
    Unreachable,
    Leaderless,
    /// It runs, but the members of the quorum refuse it, since its data have another past.
    OtherHistory,
    /// Its host runs etcd, which cannot reach the members that run this server.
    RunsEtcd,
    /// It lacks so many of the entries that were committed at the first look.
    Behind(u64),
}

impl Survey {
    pub(super) async fn take(
        config: Config,
        metrics_urls: &MetricsUrls,
        interval: Duration,
    ) -> Result<Survey> {
        let (client, login_error) = match Client::connect(config.clone()).await {
            Ok(client) => (client, None),
            Err(failure) => (
                Client::connect(Config { credentials: Credentials::None, ..config }).await?,
                Some(failure),
            ),
        };
        let (endpoints, listed) =
            tokio::join!(endpoints::look(&client, metrics_urls), list_twice(&client));
        let known = endpoints::members(&endpoints);
        let (mut records, cluster, is_confirmed, list_error) = match listed {
            Ok((list, is_confirmed)) => {
                (list.members, list.header.map(|it| it.cluster_id), is_confirmed, None)
            }
            Err(failure) => {
                let error = login_error.unwrap_or(failure).message;
                (known.values().cloned().collect(), None, false, Some(error))
            }
        };
        // A gRPC proxy lists itself, without an id.
        if list_error.is_none() && records.iter().any(|record| record.id == 0) {
            return Err(Failure::error(
                "an endpoint is a gRPC proxy: name the members in --endpoints",
            ));
        }
        records.sort_by(|one, other| one.name.cmp(&other.name));
        let mut strangers = endpoints::strangers(&endpoints, cluster, &records);
        let members = look_twice(&client, records, &endpoints, metrics_urls, interval).await;
        strangers.extend(rival_leaders(&client, &members).await);
        let has_leader = members.iter().any(|member| member.last.has_leader());
        if let Some(error) = list_error.as_ref().filter(|_| has_leader || members.is_empty()) {
            return Err(unlisted::failure(error, &endpoints, has_leader));
        }
        let silent_endpoints =
            endpoints.into_iter().filter(|it| it.sample.id().is_none()).collect();
        // etcd 3.4 confirms no list.
        let has_quorum = is_confirmed && has_leader;
        let answering =
            members.iter().filter_map(|it| Some((&it.record, it.last.status.as_ref()?)));
        let key_hashes = key_hashes::take(&client, &Vec::from_iter(answering)).await;
        let key_differences = KeyDifferences::default();
        let voter = voter(&client, &members).filter(|_| has_quorum);
        let tenants = OptionFuture::from(voter.as_ref().map(tenant::limits::current)).await;
        let survey = Survey {
            members,
            list_error,
            has_quorum,
            tenants: tenants.and_then(Result::ok).unwrap_or_default(),
            voter,
            silent_endpoints,
            strangers,
            key_hashes,
            key_differences,
        };
        Ok(survey.with_key_differences(&client).await)
    }

    async fn with_key_differences(mut self, client: &Client) -> Survey {
        if self.strangers.is_empty() && self.has_different_data() {
            let members = self.with_health(Health::Serving).map(|it| (it.title(), &it.record));
            self.key_differences = KeyDifferences::find(client, members.collect()).await;
        }
        self
    }

    /// Whether the members or this command have found a difference.
    pub(super) fn has_different_data(&self) -> bool {
        self.is_disputed() || self.has_different_keys()
    }

    /// Whether the hashes of the keys differ, or the revisions after the same entry. The hashes are taken at the lowest
    /// revision, and so do not show that a member lacks the last write.
    pub(super) fn has_different_keys(&self) -> bool {
        let position = |sample: &Sample| {
            sample.status.as_ref().and_then(|it| Some((it.raft_applied_index, it.header?.revision)))
        };
        // A member that applies entries does not report both of one moment.
        let idle = self.members.iter().filter(|it| position(&it.first) == position(&it.last));
        let positions = Vec::from_iter(idle.filter_map(|it| position(&it.last)));
        let differs = |one: &(u64, i64)| positions.iter().any(|it| it.0 == one.0 && it.1 != one.1);
        let hashes = self.key_hashes.as_deref().unwrap_or_default();
        hashes.iter().any(|(_, hash)| *hash != hashes[0].1) || positions.iter().any(differs)
    }

    pub(super) fn health(&self, member: &Member) -> Health {
        let committed =
            self.members.iter().filter_map(|it| it.first.committed()).max().unwrap_or(0);
        match member.last.applied() {
            _ if self.is_refused(member) => Health::OtherHistory,
            _ if self.runs_etcd(member) => Health::RunsEtcd,
            _ if member.record.name.is_empty() => Health::Unstarted,
            None if self.may_run(member) => Health::Unreachable,
            None => Health::Down,
            _ if !self.has_quorum || !member.first.has_leader() && !member.last.has_leader() => {
                Health::Leaderless
            }
            Some(applied) if applied < committed => Health::Behind(committed - applied),
            _ if member.last.status.is_none() => Health::Unreachable,
            _ => Health::Serving,
        }
    }

    fn is_refused(&self, member: &Member) -> bool {
        let id = member.record.id;
        let refusal =
            |it: &Member| it.last.metrics.of_peer("etcd_member_history_mismatch", "Remote", id);
        self.members.iter().any(|it| it.last.has_leader() && refusal(it) > Some(0.0))
    }

    /// A member of etcd that has a leader does not count: its cluster has gone back to etcd.
    fn runs_etcd(&self, member: &Member) -> bool {
        !member.last.has_leader() && self.members.iter().any(|it| it.finds_etcd_at(member))
    }

    /// Whether a member runs this server, while members of etcd have a leader.
    pub(super) fn has_missed_rollback(&self, member: &Member) -> bool {
        self.members.iter().any(|it| it.last.has_leader() && member.finds_etcd_at(it))
    }

    /// Whether a member that does not answer here runs, or may, by what the others see.
    fn may_run(&self, member: &Member) -> bool {
        let id = member.record.id;
        if self.members.iter().any(|other| other.has_heard(id)) {
            return true;
        }
        // Each member that runs responds to the leader's heartbeats, and without a leader it asks for votes.
        let hears_any =
            |it: &Member| self.members.iter().any(|other| it.has_heard(other.record.id));
        if !self.has_quorum || self.members.iter().any(|it| it.last.leads() && hears_any(it)) {
            return false;
        }
        let is_active =
            |it: &Member| it.last.metrics.of_peer("etcd_network_active_peers", "Remote", id);
        let voters = self.members.iter().filter(|it| !it.record.is_learner);
        match self.members.iter().filter_map(is_active).reduce(f64::max) {
            Some(connections) => connections > 0.0,
            None => {
                voters.clone().filter(|it| it.last.id().is_some()).count() <= voters.count() / 2
            }
        }
    }

    /// Whether members have found that their checksums differ.
    pub(super) fn is_disputed(&self) -> bool {
        self.members.iter().any(|it| it.last.is_set("etcd_member_checksum_disputed"))
    }

    /// The members in a state.
    pub(super) fn with_health(&self, health: Health) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(move |member| self.health(member) == health)
    }

    /// The numbers of the voters that serve, and of all voters.
    pub(super) fn voters(&self) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| !member.record.is_learner);
        (voters.clone().filter(|it| self.health(it) == Health::Serving).count(), voters.count())
    }

    /// How many more voters may fail.
    pub(super) fn tolerance(&self) -> usize {
        let (serving, all) = self.voters();
        serving.saturating_sub(all / 2 + 1)
    }
}

impl Member {
    /// Its name, or else its id.
    pub(super) fn name(&self) -> String {
        match self.record.name.is_empty() {
            true => format!("{:x}", self.record.id),
            false => printable(&self.record.name),
        }
    }

    /// Whether its data came with a snapshot, and no majority has confirmed them.
    pub(super) fn is_copy(&self) -> bool {
        self.last.is_set("etcd_member_copied_data")
    }

    /// Its name, with a mark if it only repeats the data of another member.
    fn title(&self) -> String {
        self.name() + if self.is_copy() { " (a copy)" } else { "" }
    }

    fn finds_etcd_at(&self, other: &Member) -> bool {
        self.last.metrics.of_peer("etcd_member_runs_etcd", "Remote", other.record.id) > Some(0.0)
    }

    /// Whether it has received something from a member between the two looks.
    fn has_heard(&self, id: u64) -> bool {
        let [first, last] = [&self.first, &self.last].map(|sample| {
            sample.metrics.of_peer("etcd_network_peer_received_bytes_total", "From", id)
        });
        first.is_some() && last > first
    }

    pub(super) fn is_replica(&self) -> bool {
        self.record.is_learner && self.last.is_set("etcd_member_read_replica")
    }
}

/// The time for the status of a member that has answered only with its metrics before.
const SECOND_TRY: Duration = Duration::from_secs(1);
const LOCAL: pb::MemberListRequest = pb::MemberListRequest { linearizable: false };
const CONFIRMED: pb::MemberListRequest = pb::MemberListRequest { linearizable: true };

/// The members as an endpoint lists them, and whether a quorum has confirmed that list.
async fn list_twice(client: &Client) -> Result<(pb::MemberListResponse, bool)> {
    let endpoints = &client.config.endpoints;
    let local = list(client, BTreeSet::from_iter(endpoints), LOCAL, None).await?;
    let urls = local.members.iter().flat_map(|it| &it.client_urls).chain(endpoints).collect();
    // The first list may come from a member that is cut off.
    let confirmed = list(client, urls, CONFIRMED, local.header.map(|it| it.cluster_id)).await;
    let (mut list, is_confirmed) = confirmed.map_or((local, false), |current| (current, true));
    list.members = without_shared(list.members);
    Ok((list, is_confirmed))
}

/// The first list that any of `urls` returns. There must be at least one. From here, an advertised URL may lead to
/// another cluster than `cluster`.
async fn list(
    client: &Client,
    urls: BTreeSet<&String>,
    request: pb::MemberListRequest,
    cluster: Option<u64>,
) -> Result<pb::MemberListResponse> {
    let ask = |url: &String| {
        let (client, url) = (client.at(slice::from_ref(url)), url.clone());
        // The task outlasts the first response, since members count a cancelled call as a failed one.
        let task = tokio::spawn(async move {
            let list = client?.timed().call(request).await?;
            match cluster.is_none_or(|id| list.header.is_some_and(|it| it.cluster_id == id)) {
                true => Ok(list),
                false => Err(Failure::error(format!("another cluster answers at {url}"))),
            }
        });
        Box::pin(async move { task.await.map_err(Failure::error)? })
    };
    Ok(select_ok(urls.into_iter().map(ask)).await?.0)
}

/// The URLs of members that all lead with a quorum, if there are several. A forced or restored cluster can have the
/// ids of another one.
async fn rival_leaders(client: &Client, members: &[Member]) -> Vec<String> {
    let leaders: Vec<_> = members.iter().filter(|member| member.last.leads()).collect();
    if leaders.len() < 2 {
        return Vec::new();
    }
    let still_leading = leaders.into_iter().map(async |member| {
        let client = client.at(&member.record.client_urls).ok()?;
        client.timed().call(CONFIRMED).await.ok()?;
        let status = client.timed().call(pb::StatusRequest {}).await.ok()?;
        (status.leader == member.record.id).then(|| member.record.client_urls.join(","))
    });
    let urls: Vec<_> = join_all(still_leading).await.into_iter().flatten().collect();
    if urls.len() < 2 { Vec::new() } else { urls }
}

/// Asks one voter. A client of several endpoints would probe them all, and cancel the slower calls.
fn voter(client: &Client, members: &[Member]) -> Option<Client> {
    let leads =
        |it: &&Member| it.last.status.as_ref().is_some_and(|status| status.leader == it.record.id);
    let answers = |it: &&Member| it.last.status.is_some() && !it.record.is_learner;
    let member = members.iter().find(leads).or_else(|| members.iter().find(answers))?;
    client.at(&member.record.client_urls).ok()
}

/// Lists the clients of a member that has answered.
async fn clients(
    client: &Client,
    record: &pb::Member,
    look: &Sample,
) -> Option<ClientListResponse> {
    look.status.as_ref()?;
    client.at(&record.client_urls).ok()?.timed().call(ClientListRequest::default()).await.ok()
}

async fn look_twice(
    client: &Client,
    records: Vec<pb::Member>,
    endpoints: &[Endpoint],
    metrics_urls: &MetricsUrls,
    interval: Duration,
) -> Vec<Member> {
    let known = endpoints::members(endpoints);
    // A status that has failed at an endpoint took its whole timeout, and is not asked for again at once.
    let failed = |record: &pb::Member| {
        let endpoint = endpoints.iter().find(|Endpoint { url, sample }| {
            sample.status.is_none()
                && record.client_urls == slice::from_ref(url)
                && metrics_urls.of(&record.name, url)
                    == metrics_urls.of_endpoint(url, &client.config.endpoints)
        })?;
        Some(endpoint.sample.clone().of(record.id))
    };
    let full = client.config.command_timeout;
    let look = async |record: &pb::Member, limit: Duration| {
        let Some(url) = record.client_urls.first() else { return Sample::default() };
        Sample::take(client, &record.client_urls, &metrics_urls.of(&record.name, url), limit)
            .await
            .of(record.id)
    };
    let firsts = join_all(records.into_iter().map(async |mut record| {
        let mut first = match failed(&record) {
            Some(sample) => sample,
            None => look(&record, full).await,
        };
        // The endpoint comes second, since it may be a load balancer.
        if let Some(known) = known.get(&record.id).filter(|_| first.id().is_none()) {
            record.client_urls.clone_from(&known.client_urls);
            first = look(&record, full).await;
        }
        (record, first)
    }))
    .await;
    tokio::time::sleep(interval).await;
    join_all(firsts.into_iter().map(async |(record, first)| match first.id() {
        Some(_) => {
            let limit = if first.status.is_some() { full } else { full.min(SECOND_TRY) };
            let last = look(&record, limit).await;
            Member { clients: clients(client, &record, &last).await, last, first, record }
        }
        None => Member { record, first: Sample::default(), last: first, clients: None },
    }))
    .await
}
