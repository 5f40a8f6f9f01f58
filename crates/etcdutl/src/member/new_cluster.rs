//! The members and the token of the cluster that a restore makes.

use chrono::Utc;
use etcd_cli::{Failure, ParsedArgs};
use etcd_config::InitialClusterState;
use etcd_membership::{ClusterId, InitialCluster, Member, Members, cluster_id};

use super::earlier::Earlier;
use super::peers::{configured_peers, has_own, have_same_others, last_peers, others, own_urls};
use crate::progress::print_error;
use crate::settings::Settings;

pub(super) struct NewCluster {
    pub(super) members: Members,
    /// The value of `--initial-cluster`.
    list: String,
    pub(super) token: String,
    /// The name of this host's member in the list.
    pub(super) name: String,
    /// Whether this host has drawn the token, and so decides for all.
    pub(super) is_first_host: bool,
}

impl NewCluster {
    /// The members come from this host's data. Those in the source never count: it may be another cluster's.
    pub(super) fn plan(
        parsed: &ParsedArgs,
        settings: &Settings,
        earlier: &Earlier,
    ) -> Result<NewCluster, Failure> {
        let mut token = parsed.text("initial-cluster-token");
        let is_first_host = token.is_empty();
        if is_first_host {
            token = format!("restore-{}", Utc::now().timestamp_micros());
        }
        let own_name = &settings.config.member.name;
        let alone = entries(own_name, &own_urls(settings));
        let list = if parsed.is_set("initial-cluster") {
            parsed.text("initial-cluster")
        } else if is_alone(settings, earlier) {
            alone
        } else {
            // Hosts can find different lists, which would make different clusters.
            is_first_host.then(|| find(settings, earlier)).flatten().ok_or_else(|| {
                Failure::bad_arguments(format!(
                    "this member has peers: list all members that you restore with --initial-cluster. To \
                     restore only this one, and add the others later, give --initial-cluster {alone}"
                ))
            })?
        };
        let members = InitialCluster::parse(&list).and_then(|it| it.members(&token));
        let members = members.map_err(Failure::bad_arguments)?;
        let own = members.iter().find(|it| has_own(settings, &it.peer_urls));
        let Some(own) = own.or_else(|| members.iter().find(|it| it.name == *own_name)) else {
            return Err(Failure::error(format!(
                "{own_name} is not among the restored members {list}, so nothing was changed. \
                 Restore those, and then add this one with `etcdctl member add`"
            )));
        };
        Ok(NewCluster { name: own.name.clone(), members, list, token, is_first_host })
    }

    pub(super) fn id(&self) -> ClusterId {
        cluster_id(self.members.iter().map(|member| member.id))
    }

    /// The flags that are the same on all hosts.
    pub(super) fn flags(&self) -> [String; 2] {
        [
            format!("--initial-cluster-token={}", self.token),
            format!("--initial-cluster={}", self.list),
        ]
    }
}

fn is_alone(settings: &Settings, earlier: &Earlier) -> bool {
    match earlier.members(settings) {
        // With discovery, the settings have no list.
        [] => {
            others(settings, last_peers(settings, &earlier.peers)).is_empty()
                && !settings.config.clustering.initial_cluster.is_empty()
        }
        stored => stored.len() == 1,
    }
}

/// The voters in the data, or without data the members in the settings. `None` if this host is not one of them.
fn find(settings: &Settings, earlier: &Earlier) -> Option<String> {
    let stored = earlier.members(settings);
    if stored.is_empty() {
        let clustering = &settings.config.clustering;
        // A member that has joined lists only the members of that day.
        let is_complete = clustering.initial_cluster_state != InitialClusterState::Existing
            && !clustering.initial_cluster.is_empty()
            && have_same_others(
                settings,
                [last_peers(settings, &earlier.peers), configured_peers(settings)],
            );
        return is_complete.then(|| clustering.initial_cluster.clone());
    }
    let list = voter_list(settings, stored)?;
    for urls in stored.iter().filter(|it| !votes(it)).map(|it| it.peer_urls.join(",")) {
        print_error(&format!("the member at {urls} did not vote, and is left out: add it again\n"));
    }
    Some(list)
}

fn votes(member: &Member) -> bool {
    !member.is_learner && member.is_started()
}

/// The voters as a value of `--initial-cluster`. `None` if this host is not one of them.
pub(super) fn voter_list(settings: &Settings, stored: &[Member]) -> Option<String> {
    let voters = Vec::from_iter(stored.iter().filter(|it| votes(it)));
    voters.iter().find(|it| has_own(settings, &it.peer_urls))?;
    let mut list = Vec::from_iter(voters.iter().map(|voter| {
        // Members may share a name, but entries of the list may not. Each publishes its own when it starts.
        let is_unique = voters.iter().filter(|it| it.name == voter.name).count() == 1;
        entries(
            &if is_unique { voter.name.clone() } else { voter.id.to_string() },
            &voter.peer_urls,
        )
    }));
    list.sort();
    Some(list.join(","))
}

fn entries(name: &str, urls: &[String]) -> String {
    Vec::from_iter(urls.iter().map(|url| format!("{name}={url}"))).join(",")
}
