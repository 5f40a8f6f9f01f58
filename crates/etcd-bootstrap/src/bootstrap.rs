//! Bootstraps a member without data: it creates a new cluster or joins a running one.

use std::path::Path;
use std::time::Duration;

use etcd_apply::Version;
use etcd_config::{Clustering, Discovery, InitialClusterState};
use etcd_membership::{
    ClusterId, InitialCluster, Member, MemberId, Members, PeerUrls, cluster_id, take_over_ids,
};
use etcd_raft::{Identity, Membership, RaftMember};
use etcd_srv::wait_for_names;
use etcd_transport::Dialer;
use tokio::sync::watch;

use crate::blocking::blocking;
use crate::data_directory::{Bootstrapped, FirstStart};
use crate::founders::Founders;
use crate::initial_cluster::{initial_cluster, invalid_initial_cluster, others};
use crate::peer_client::{self, PeerCluster, has_served};
use crate::version::{CLUSTER_VERSION, MIN_CLUSTER_VERSION};
use crate::{Error, discovery, rejoin};

/// The timeout for asking a peer of a running cluster for its members (etcd: 10 s).
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for asking a peer for the cluster version (etcd: its request timeout).
const VERSION_TIMEOUT: Duration = Duration::from_secs(7);

/// Determines the identity of a member without data from the configuration and the other members.
pub(crate) async fn bootstrap(
    name: &str,
    clustering: &Clustering,
    discovery: &Discovery,
    dialer: &Dialer,
    max_learners: usize,
    member_directory: &Path,
    asks_founders: &watch::Sender<bool>,
) -> Result<Bootstrapped, Error> {
    if discovery.discovery_endpoints.is_empty() {
        let initial = initial_cluster(name, clustering, discovery).await?;
        return match clustering.initial_cluster_state {
            InitialClusterState::New => {
                create_cluster(name, clustering, &initial, dialer, member_directory, asks_founders)
                    .await
            }
            InitialClusterState::Existing => join(name, &initial, dialer, max_learners).await,
        };
    }
    if clustering.initial_cluster_state == InitialClusterState::Existing {
        return Err(Error::Configuration(
            "discovery URL should not be set when joining existing initial cluster: leave the \
             discovery flags out and give --initial-cluster"
                .to_owned(),
        ));
    }
    discover(name, clustering, discovery).await
}

/// Creates a cluster of the members that have registered with the discovery service. Their ids are
/// hashed with the discovery token.
async fn discover(
    name: &str,
    clustering: &Clustering,
    discovery: &Discovery,
) -> Result<Bootstrapped, Error> {
    let urls = clustering.initial_advertise_peer_urls.iter().map(|url| url.as_str());
    let own = urls.map(|url| format!("{name}={url}")).collect::<Vec<String>>().join(",");
    let token = &discovery.discovery_token;
    let local_only =
        InitialCluster::parse(&own).map_err(invalid_initial_cluster)?.members(token)?;
    let text = discovery::join(discovery, member_by_name(&local_only, name)?.id, &own).await?;
    let initial = InitialCluster::parse(&text).map_err(invalid_initial_cluster)?;
    initial.check_existing(name)?;
    let members = initial.members(token)?;
    let identity =
        Identity { member: member_by_name(&members, name)?.id, cluster: cluster_of(&members) };
    Ok(Bootstrapped { identity, first_start: FirstStart::Found(initial_members(&members)) })
}

async fn create_cluster(
    name: &str,
    clustering: &Clustering,
    initial: &InitialCluster,
    dialer: &Dialer,
    member_directory: &Path,
    asks_founders: &watch::Sender<bool>,
) -> Result<Bootstrapped, Error> {
    let advertised = clustering.initial_advertise_peer_urls.iter().map(|url| url.as_str());
    let advertised = PeerUrls::parse(advertised)?;
    let listed = initial.clone();
    let own_name = name.to_owned();
    blocking(move || wait_for_names(|resolve| listed.check_new(&own_name, &advertised, resolve)))
        .await?;
    let members = initial.members(&clustering.initial_cluster_token)?;
    let local = member_by_name(&members, name)?;
    let identity = Identity { member: local.id, cluster: cluster_of(&members) };
    let membership = initial_members(&members);
    let founders = Founders::new(identity, Some(&membership), dialer, member_directory);
    let others: Vec<&Member> = members.iter().filter(|member| member.id != local.id).collect();
    asks_founders.send_replace(!others.is_empty());
    // A peer may be silent, so all requests share one wait.
    let answers = tokio::try_join!(peer_client::ensure_no_etcd(dialer, &others), async {
        Ok(founders.wait_for_other_cluster().await)
    });
    asks_founders.send_replace(false);
    let ((), clusters) = answers?;
    ensure_not_bootstrapped(identity, clusters)?;
    Ok(Bootstrapped { identity, first_start: FirstStart::Found(membership) })
}

/// Fails if this member has run in this cluster before. It has lost its recorded vote with its
/// data, so it could vote twice in one term.
fn ensure_not_bootstrapped(identity: Identity, clusters: Vec<PeerCluster>) -> Result<(), Error> {
    for PeerCluster { cluster, members } in clusters {
        let known = members.iter().find(|member| member.id == identity.member);
        let started = known.is_some_and(has_served);
        if cluster == identity.cluster && started {
            return Err(Error::Configuration(format!(
                "member {} has already been bootstrapped: its data directory is gone or another \
                 one was given; if its data are lost, run `etcdutl member empty` or start it \
                 with --initial-cluster-state=existing, and it gets them from the other members",
                identity.member
            )));
        }
    }
    Ok(())
}

async fn join(
    name: &str,
    initial: &InitialCluster,
    dialer: &Dialer,
    max_learners: usize,
) -> Result<Bootstrapped, Error> {
    initial.check_existing(name)?;
    let own = initial.get(name).expect("check_existing found the name").clone().into_vec();
    let others = others(initial, name);
    let others: Vec<&Member> = others.iter().collect();
    peer_client::ensure_no_etcd(dialer, &others).await?;
    let response = peer_client::fetch_first_cluster(dialer, &others, JOIN_TIMEOUT).await;
    let response = response.map_err(|reason| {
        Error::Configuration(format!(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information from \
             the given URLs: {reason}"
        ))
    })?;
    let listed = initial.clone();
    let running = response.members.clone();
    let members =
        blocking(move || wait_for_names(|resolve| take_over_ids(&listed, &running, resolve))).await;
    let members = members.map_err(|error| {
        Error::Configuration(format!("error validating peerURLs {initial}: {error}"))
    })?;
    let local = members.iter().find(|member| member.peer_urls == own);
    let local = local.ok_or_else(|| {
        Error::Configuration(format!("the running cluster has no member {name} at {own:?}"))
    })?;
    enter(local.id, response, &others, dialer, max_learners).await
}

/// Joins the cluster that answers at one of `peer_urls`, as its member with the advertised peer URLs. The settings need
/// not list the current members.
pub(crate) async fn join_through(
    peer_urls: Vec<String>,
    clustering: &Clustering,
    dialer: &Dialer,
    max_learners: usize,
) -> Result<Bootstrapped, Error> {
    let others = peer_urls.into_iter().map(|url| Member::unstarted(MemberId(0), vec![url]));
    let others: Vec<Member> = others.collect();
    let others: Vec<&Member> = others.iter().collect();
    peer_client::ensure_no_etcd(dialer, &others).await?;
    let response = peer_client::fetch_first_cluster(dialer, &others, JOIN_TIMEOUT).await;
    let response = response.map_err(|reason| {
        Error::Configuration(format!(
            "this member was emptied, and no other member answers: {reason}; start them, or name \
             one that runs with `etcdutl member empty --peer-urls`"
        ))
    })?;
    let Some(local) = response.members.iter().find(|it| rejoin::is_own(it, clustering)) else {
        let urls = clustering.initial_advertise_peer_urls.iter().map(|url| url.as_str());
        return Err(Error::Configuration(format!(
            "the running cluster has no member with the peer URLs {}: add it with `etcdctl member \
             add`, or correct --initial-advertise-peer-urls",
            urls.collect::<Vec<_>>().join(",")
        )));
    };
    enter(local.id, response, &others, dialer, max_learners).await
}

/// Decides how the member `id` of a running cluster starts without data.
async fn enter(
    id: MemberId,
    response: PeerCluster,
    others: &[&Member],
    dialer: &Dialer,
    max_learners: usize,
) -> Result<Bootstrapped, Error> {
    check_versions(dialer, others).await?;
    if response.members.iter().filter(|member| member.is_learner).count() > max_learners {
        return Err(etcd_membership::Error::TooManyLearners.into());
    }
    // A member that was started before has lost its votes and its log.
    let has_run = |member: &Member| member.id == id && has_served(member);
    let first_start = match response.members.iter().any(has_run) {
        true => FirstStart::Rejoin(response.members),
        false => FirstStart::Join(response.members),
    };
    let identity = Identity { member: id, cluster: response.cluster };
    Ok(Bootstrapped { identity, first_start })
}

/// Checks that this member can join a cluster of this version. At least one peer must report a compatible
/// version, and none an incompatible one.
async fn check_versions(dialer: &Dialer, others: &[&Member]) -> Result<(), Error> {
    let known = |text| Version::parse(text).expect("the built-in versions are valid");
    let compatible = known(MIN_CLUSTER_VERSION)..=known(CLUSTER_VERSION);
    let mut is_compatible = false;
    for other in others {
        let Some(text) = peer_client::cluster_version(dialer, other, VERSION_TIMEOUT).await else {
            continue;
        };
        // The text is `not_decided` while the cluster has no version.
        let Some(version) = Version::parse(&text) else { continue };
        if !compatible.contains(&version) {
            is_compatible = false;
            break;
        }
        is_compatible = true;
    }
    match is_compatible {
        true => Ok(()),
        false => Err(Error::Configuration("incompatible with current running cluster".to_owned())),
    }
}

fn cluster_of(members: &Members) -> ClusterId {
    cluster_id(members.iter().map(|member| member.id))
}

fn initial_members(members: &Members) -> Membership {
    let members = members.iter().map(|member| {
        let peer_urls = member.peer_urls.clone();
        (member.id, RaftMember { peer_urls, ..RaftMember::default() })
    });
    Membership { members: members.collect(), ..Membership::default() }
}

fn member_by_name<'m>(members: &'m Members, name: &str) -> Result<&'m Member, Error> {
    let member = members.iter().find(|member| member.name == name);
    member.ok_or_else(|| etcd_membership::Error::LocalNameMissing(name.to_owned()).into())
}
