//! Derives the members and data directories of the new cluster from the flags.

use std::path::Path;

use etcd_input::quote;
use etcd_membership::{ClusterId, InitialCluster, Members, PeerUrls, cluster_id};
use etcd_migration::LocalMember;

use crate::Error;

/// The flags that describe the new cluster. An empty string means that a flag is not set.
#[derive(Debug, Clone, Default)]
pub struct NewCluster {
    /// `--name`: the only member that gets a data directory.
    pub name: String,
    /// `--initial-cluster`: all members.
    pub initial_cluster: String,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// `--initial-advertise-peer-urls` of the member with the name.
    pub initial_advertise_peer_urls: String,
}

/// The members with their ids, and those that get data directories.
#[derive(Debug)]
pub(crate) struct ClusterPlan {
    pub(crate) cluster: ClusterId,
    pub(crate) members: Members,
    pub(crate) local_members: Vec<LocalMember>,
}

impl ClusterPlan {
    pub(crate) fn check_wal_dir(&self, wal_dir: Option<&Path>) -> Result<(), Error> {
        if wal_dir.is_some() && self.local_members.len() > 1 {
            return Err(Error::Options("a --wal-dir is for one member: give --name".to_owned()));
        }
        Ok(())
    }
}

const DEFAULT_NAME: &str = "default";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

impl NewCluster {
    /// Validates the flags as a bootstrapping server does. Without a name, every member gets a data
    /// directory: `data_dir` itself for a single member, otherwise a subdirectory for each.
    pub(crate) fn plan(&self, data_dir: &Path) -> Result<ClusterPlan, Error> {
        let or = |text: &str, default: &str| match text {
            "" => default.to_owned(),
            text => text.to_owned(),
        };
        let advertised = or(&self.initial_advertise_peer_urls, DEFAULT_PEER_URL);
        let own =
            advertised.split(',').map(|url| format!("{}={url}", or(&self.name, DEFAULT_NAME)));
        let own = own.collect::<Vec<_>>().join(",");
        let initial = InitialCluster::parse(&or(&self.initial_cluster, &own))?;
        let names: Vec<&str> = match &*self.name {
            "" => initial.iter().map(|(name, _)| name).collect(),
            name => vec![name],
        };
        for name in &names {
            let urls = initial.get(name);
            let urls =
                urls.ok_or_else(|| etcd_membership::Error::LocalNameMissing((*name).to_owned()))?;
            let is_given = names.len() == 1 && !self.initial_advertise_peer_urls.is_empty();
            let advertised = match is_given {
                true => PeerUrls::parse(advertised.split(','))?,
                false => urls.clone(),
            };
            initial.check_new(name, &advertised, &mut resolve)?;
        }
        let members = initial.members(&self.initial_cluster_token)?;
        let is_alone = names.len() == 1;
        let local_members = names.into_iter().map(|name| {
            let is_valid_name = !name.contains('/') && !matches!(name, "" | "." | ".." | "member");
            if !is_alone && !is_valid_name {
                let reason = format!("{} is not a valid directory name: give --name", quote(name));
                return Err(Error::Options(reason));
            }
            let member = members.iter().find(|member| member.name == name);
            let id = member.expect("the name was found among the members").id;
            let data_dir = if is_alone { data_dir.to_owned() } else { data_dir.join(name) };
            Ok(LocalMember { id, data_dir })
        });
        let local_members = local_members.collect::<Result<_, _>>()?;
        let cluster = cluster_id(members.iter().map(|member| member.id));
        Ok(ClusterPlan { cluster, members, local_members })
    }
}

/// Resolves a host and port to the first address, to compare URLs whose text differs.
fn resolve(host: &str) -> Result<String, String> {
    let addresses = etcd_srv::resolve(host).map_err(|error| error.to_string())?;
    addresses.first().map(|address| address.to_string()).ok_or_else(|| "no address".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data_dirs(name: &str, initial_cluster: &str) -> Result<Vec<String>, String> {
        let cluster = NewCluster {
            name: name.to_owned(),
            initial_cluster: initial_cluster.to_owned(),
            ..NewCluster::default()
        };
        let plan = cluster.plan(Path::new("new")).map_err(|error| error.to_string())?;
        let data_dir = |local_member: LocalMember| local_member.data_dir.display().to_string();
        Ok(plan.local_members.into_iter().map(data_dir).collect())
    }

    #[test]
    fn without_a_name_each_member_gets_a_subdirectory() {
        let two = "a=http://127.0.0.1:1,b=http://127.0.0.1:2";
        assert_eq!(data_dirs("", ""), Ok(vec!["new".to_owned()]));
        assert_eq!(data_dirs("", "a=http://127.0.0.1:1"), Ok(vec!["new".to_owned()]));
        assert_eq!(data_dirs("", two), Ok(vec!["new/a".to_owned(), "new/b".to_owned()]));
        assert_eq!(data_dirs("b", two), Ok(vec!["new".to_owned()]));
        assert!(data_dirs("c", two).is_err());
        assert!(data_dirs("", "a=http://127.0.0.1:1,../b=http://127.0.0.1:2").is_err());
    }
}
