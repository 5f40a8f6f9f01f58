//! The members and the token of the cluster that a restore in place makes.

use etcd_membership::{ClusterId, InitialCluster, Member, Members, cluster_id};

use crate::{Host, Refusal, Situation};

/// A restored cluster.
#[derive(Debug, Clone)]
pub struct NewCluster {
    /// Its members.
    pub members: Members,
    /// Those as a value of `--initial-cluster`.
    pub list: String,
    /// Its token.
    pub token: String,
    /// The name of this host's member in the list.
    pub name: String,
}

impl NewCluster {
    /// The members come from this host's data. Those in the source never count: it may be another cluster's. So a caller
    /// can ask for this part of the plan before it reads the source.
    ///
    /// # Errors
    /// The members are unknown, this host is not among them, or it has served under the token.
    pub fn choose(host: &Host, situation: &Situation) -> Result<NewCluster, Refusal> {
        let Situation { options, earlier, now_micros, .. } = situation;
        let token = options.token.clone().unwrap_or_else(|| format!("restore-{now_micros}"));
        let alone = entries(&host.name, &host.peer_urls);
        let list = match &options.initial_cluster {
            Some(list) => list.clone(),
            None if host.is_alone() => alone,
            // Hosts can find different lists, which would make different clusters.
            None => host.find_list().filter(|_| options.token.is_none()).ok_or_else(|| {
                Refusal::Options(format!(
                    "this member has peers: list all members that you restore with --initial-cluster. To \
                     restore only this one, and add the others later, give --initial-cluster {alone}"
                ))
            })?,
        };
        let members = InitialCluster::parse(&list).and_then(|it| it.members(&token));
        let members = members.map_err(|error| Refusal::Options(error.to_string()))?;
        let own = members.iter().find(|it| host.is_among(&it.peer_urls));
        let Some(own) = own.or_else(|| members.iter().find(|it| it.name == host.name)) else {
            return Err(Refusal::Unsafe(format!(
                "{} is not among the restored members {list}, so nothing was changed. \
                 Restore those, and then add this one with `etcdctl member add`",
                host.name
            )));
        };
        if earlier.iter().any(|copy| members.iter().any(|it| copy.member_ids.contains(&it.id))) {
            return Err(Refusal::NeedsNewRestore(format!(
                "this member has served under the token {token} before. If that was this restore, just start it"
            )));
        }
        Ok(NewCluster { name: own.name.clone(), members, list, token })
    }

    /// Its id.
    pub fn id(&self) -> ClusterId {
        cluster_id(self.members.iter().map(|member| member.id))
    }
}

impl Host {
    fn is_alone(&self) -> bool {
        match self.members.len() {
            0 => self.others(self.last_peers()).is_empty() && !self.initial_cluster.is_empty(),
            count => count == 1,
        }
    }

    /// The voters in its data, or without data the members in its settings.
    fn find_list(&self) -> Option<String> {
        if !self.members.is_empty() {
            return self.voter_list(&self.members);
        }
        let is_complete = !self.has_joined
            && !self.initial_cluster.is_empty()
            && self.have_same_others([self.last_peers(), self.configured_peers()]);
        is_complete.then(|| self.initial_cluster.clone())
    }

    /// The voters among `members` as a value of `--initial-cluster`. `None` if this host is not one of them.
    pub fn voter_list(&self, members: &[Member]) -> Option<String> {
        let voters = Vec::from_iter(members.iter().filter(|it| votes(it)));
        voters.iter().find(|it| self.is_among(&it.peer_urls))?;
        let mut list = Vec::from_iter(voters.iter().map(|voter| {
            // Members may share a name, but entries of the list may not. Each publishes its own when it starts.
            let is_unique = voters.iter().filter(|it| it.name == voter.name).count() == 1;
            let name = if is_unique { voter.name.clone() } else { voter.id.to_string() };
            entries(&name, &voter.peer_urls)
        }));
        list.sort();
        Some(list.join(","))
    }

    /// A warning for each of its members that a list of the voters lacks.
    pub(crate) fn left_out(&self) -> impl Iterator<Item = String> {
        let urls = self.members.iter().filter(|it| !votes(it)).map(|it| it.peer_urls.join(","));
        urls.map(|urls| format!("the member at {urls} did not vote, and is left out: add it again"))
    }
}

fn votes(member: &Member) -> bool {
    !member.is_learner && member.is_started()
}

fn entries(name: &str, urls: &[String]) -> String {
    Vec::from_iter(urls.iter().map(|url| format!("{name}={url}"))).join(",")
}
