//! What a restore must bring back.

use std::collections::BTreeSet;

use etcd_proto::authpb::Permission;

use crate::client::Consistency;
use crate::{Client, Failure};

/// The state of a cluster at a revision.
#[derive(Debug, Clone, PartialEq)]
pub struct State {
    /// The revision.
    pub revision: i64,
    /// The compact revision at which the hash was taken.
    pub compact_revision: i64,
    /// HashKV.
    pub hash: u32,
    /// The ids of the leases.
    pub leases: BTreeSet<i64>,
    /// With their roles.
    pub users: Vec<(String, Vec<String>)>,
    /// With their permissions.
    pub roles: Vec<(String, Vec<Permission>)>,
}

impl State {
    /// Reads the hash at `revision`, or the current one for zero, and all else as it is after that.
    pub fn read(client: &Client, revision: i64) -> Result<State, Failure> {
        client.get("any", Consistency::Linearizable)?;
        let current = client.status()?.header.unwrap_or_default().revision;
        let revision = if revision == 0 { current } else { revision };
        let hash = client.hash_kv(revision)?;
        Ok(State {
            revision,
            compact_revision: hash.compact_revision,
            hash: hash.hash,
            users: client.users()?,
            roles: client.roles()?,
            leases: client.leases()?.into_iter().collect(),
        })
    }
}
