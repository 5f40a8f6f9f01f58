//! Finds the members of a cluster, and looks at each twice.

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_proto::etcdserverpb as pb;
use futures_util::future::{join_all, select_ok};

use super::sample::Sample;
use crate::Result;
use crate::client::Client;
use crate::client::config::{Config, Credentials};
use crate::client::metrics_urls::MetricsUrls;

pub(super) struct Survey {
    /// By name.
    pub(super) members: Vec<Member>,
    /// Why no endpoint has listed the members. Then `members` has only the endpoints that answer.
    pub(super) list_error: Option<String>,
    pub(super) has_quorum: bool,
}

pub(super) struct Member {
    /// Its client URL is an endpoint of the command, if it answers only there.
    pub(super) record: pb::Member,
    pub(super) first: Sample,
    pub(super) last: Sample,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Serving,
    Unstarted,
    Down,
    Leaderless,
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
        let endpoints = &client.config.endpoints;
        let (known, listed) =
            tokio::join!(identify(&client, metrics_urls), list(&client, endpoints, LOCAL));
        let (mut records, list_error) = match listed {
            Ok(records) => (records, None),
            Err(failure) => {
                (known.values().cloned().collect(), Some(login_error.unwrap_or(failure).message))
            }
        };
        let urls = records.iter().flat_map(|it| &it.client_urls).chain(endpoints).cloned();
        let confirmed = list(&client, &urls.collect::<Vec<_>>(), CONFIRMED).await;
        // The first list may come from a member that is cut off.
        let is_confirmed = confirmed.map(|current| records = current).is_ok();
        // A gRPC proxy lists itself, without an id.
        if list_error.is_none() && records.iter().any(|record| record.id == 0) {
            return Err(Failure::error(
                "an endpoint is a gRPC proxy: name the members in --endpoints",
            ));
        }
        records.sort_by(|one, other| one.name.cmp(&other.name));
        let members = look_twice(&client, records, &known, metrics_urls, interval).await;
        let has_leader = members.iter().any(|member| member.last.has_leader());
        match list_error {
            Some(error) if has_leader || members.is_empty() => {
                Err(Failure::bad_connection(format!(
                    "no endpoint lists the members: {error}\nA member that was started without a quorum answers \
                 only at its --listen-metrics-urls: name those with --metrics-urls"
                )))
            }
            // etcd 3.4 confirms no list.
            _ => Ok(Survey { members, list_error, has_quorum: is_confirmed && has_leader }),
        }
    }

    pub(super) fn health(&self, member: &Member) -> Health {
        let committed =
            self.members.iter().filter_map(|it| it.first.committed()).max().unwrap_or(0);
        match member.last.applied() {
            _ if member.record.name.is_empty() => Health::Unstarted,
            None => Health::Down,
            _ if !self.has_quorum || !member.first.has_leader() && !member.last.has_leader() => {
                Health::Leaderless
            }
            Some(applied) if applied < committed => Health::Behind(committed - applied),
            _ if member.last.status.is_none() => Health::Down,
            _ => Health::Serving,
        }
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
            false => self.record.name.escape_debug().to_string(),
        }
    }

    pub(super) fn is_replica(&self) -> bool {
        self.record.is_learner && self.last.is_set("etcd_member_read_replica")
    }
}

const LOCAL: pb::MemberListRequest = pb::MemberListRequest { linearizable: false };
const CONFIRMED: pb::MemberListRequest = pb::MemberListRequest { linearizable: true };

/// The first list that any of `urls` returns. There must be at least one.
async fn list(
    client: &Client,
    urls: &[String],
    request: pb::MemberListRequest,
) -> Result<Vec<pb::Member>> {
    let ask =
        async |url| Ok::<_, Failure>(client.at(slice::from_ref(url))?.timed().call(request).await?);
    Ok(select_ok(urls.iter().map(|url| Box::pin(ask(url)))).await?.0.members)
}

/// The members at the endpoints, by id. Their advertised URLs may be of no use from here.
async fn identify(client: &Client, metrics_urls: &MetricsUrls) -> BTreeMap<u64, pb::Member> {
    let members = client.config.endpoints.iter().map(async |url| {
        let client_urls = vec![url.clone()];
        let sample = Sample::take(client, &client_urls, &metrics_urls.of(url, url)).await;
        let (id, is_learner) = (sample.id()?, sample.is_set("etcd_server_is_learner"));
        Some((
            id,
            pb::Member { id, name: url.clone(), client_urls, is_learner, peer_urls: Vec::new() },
        ))
    });
    join_all(members).await.into_iter().flatten().collect()
}

async fn look_twice(
    client: &Client,
    records: Vec<pb::Member>,
    known: &BTreeMap<u64, pb::Member>,
    metrics_urls: &MetricsUrls,
    interval: Duration,
) -> Vec<Member> {
    let look = async |record: &pb::Member| {
        let Some(url) = record.client_urls.first() else { return Sample::default() };
        Sample::take(client, &record.client_urls, &metrics_urls.of(&record.name, url))
            .await
            .of(record.id)
    };
    let firsts = join_all(records.into_iter().map(async |mut record| {
        let mut first = look(&record).await;
        // The endpoint comes second, since it may be a load balancer.
        if let Some(known) = known.get(&record.id).filter(|_| first.id().is_none()) {
            record.client_urls.clone_from(&known.client_urls);
            first = look(&record).await;
        }
        (record, first)
    }))
    .await;
    tokio::time::sleep(interval).await;
    join_all(firsts.into_iter().map(async |(record, first)| match first.id() {
        Some(_) => Member { last: look(&record).await, first, record },
        None => Member { record, first: Sample::default(), last: first },
    }))
    .await
}
