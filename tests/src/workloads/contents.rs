//! The state of a cluster that clients can read, for comparing members and clusters.

use crate::wait::eventually;
use crate::{Client, Cluster};
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, BTreeSet};

/// The number of revisions at which HashKV is compared.
const HASHES: i64 = 4;

/// The state of a cluster at one revision. It is equal for clusters with the same history.
#[derive(Debug, Clone)]
pub struct Contents {
    /// The revision at which the keys were read.
    pub revision: i64,
    keys: Vec<KeyValue>,
    hashes: Vec<Hash>,
    /// The granted TTL by lease id.
    leases: BTreeMap<i64, i64>,
    users: Vec<(String, Vec<String>)>,
    roles: Vec<(String, Vec<Permission>)>,
    alarms: BTreeSet<(u64, i32)>,
    cluster: u64,
    members: BTreeMap<u64, pb::Member>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Hash {
    revision: i64,
    compact_revision: i64,
    hash: u32,
}

impl Contents {
    /// Reads the state of each member once it has applied `revision`. From learners only the keys
    /// are read, since they reject the other requests.
    ///
    /// # Panics
    ///
    /// When a member does not reach the revision, or two members differ.
    #[track_caller]
    pub fn of(cluster: &Cluster, revision: i64) -> Contents {
        let mut first: Option<(&str, Contents)> = None;
        let mut learners = Vec::new();
        for member in &cluster.members {
            let client = member.client();
            let what = format!("revision {revision} on {}", member.name);
            let status = eventually(&what, || {
                let status = client.status().ok()?;
                (status.header.as_ref()?.revision >= revision).then_some(status)
            });
            if status.is_learner {
                learners.push(member);
                continue;
            }
            eventually("names of all members", || all_named(&client).then_some(()));
            let contents = Contents::read(&client, revision);
            match &first {
                Some((name, other)) => contents.assert_same(&member.name, other, name),
                None => first = Some((&member.name, contents)),
            }
        }
        let (name, contents) = first.expect("a cluster has voters");
        for learner in learners {
            let keys = keys(&learner.client(), revision);
            assert_same_keys((&learner.name, &keys), (name, &contents.keys));
        }
        contents
    }

    fn read(client: &Client, revision: i64) -> Contents {
        let listed = client.members().expect("a list of members");
        let leases = client.leases().expect("a list of leases").into_iter();
        let alarms = client.alarm(pb::AlarmRequest::default()).expect("a list of alarms").alarms;
        Contents {
            revision,
            keys: keys(client, revision),
            hashes: hashes(client, revision),
            leases: leases.map(|id| (id, granted_ttl(client, id))).collect(),
            users: client.users().expect("a list of users"),
            roles: client.roles().expect("a list of roles"),
            alarms: alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect(),
            cluster: listed.header.unwrap_or_default().cluster_id,
            members: listed.members.into_iter().map(|member| (member.id, member)).collect(),
        }
    }

    /// Excludes leases from the comparison, for those that may or may not exist.
    pub fn forget_leases(&mut self, ids: &BTreeSet<i64>) {
        self.leases.retain(|id, _| !ids.contains(id));
    }

    /// Asserts that two states are equal. The names appear in the failure message.
    ///
    /// # Panics
    ///
    /// When anything differs.
    #[track_caller]
    pub fn assert_same(&self, name: &str, other: &Contents, other_name: &str) {
        let names = format!("{name} and {other_name}");
        assert_eq!(self.cluster, other.cluster, "{names}: the cluster's id");
        assert_eq!(self.members, other.members, "{names}: members");
        assert_same_keys((name, &self.keys), (other_name, &other.keys));
        assert_eq!(self.hashes, other.hashes, "{names}: HashKV");
        assert_eq!(self.leases, other.leases, "{names}: leases");
        assert_eq!(self.users, other.users, "{names}: users");
        assert_eq!(self.roles, other.roles, "{names}: roles");
        assert_eq!(self.alarms, other.alarms, "{names}: alarms");
    }
}

/// Whether every member has published its name, which it does when it starts.
fn all_named(client: &Client) -> bool {
    client.members().is_ok_and(|listed| listed.members.iter().all(|member| !member.name.is_empty()))
}

fn keys(client: &Client, revision: i64) -> Vec<KeyValue> {
    let everything = pb::RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        serializable: true,
        ..Default::default()
    };
    client.range(everything).expect("all keys").kvs
}

/// Returns the hashes at `revision` and at a few older revisions since the last compaction.
fn hashes(client: &Client, revision: i64) -> Vec<Hash> {
    let hash = |revision| {
        let response = client.hash_kv(revision).expect("a hash");
        Hash { revision, compact_revision: response.compact_revision, hash: response.hash }
    };
    let newest = hash(revision);
    let oldest = newest.compact_revision.max(0) + 1;
    let step = ((revision - oldest) / HASHES).max(1);
    let older = (1..HASHES).map(|back| revision - back * step).filter(|older| *older >= oldest);
    let older: Vec<Hash> = older.map(hash).collect();
    [vec![newest], older].concat()
}

/// Retries, because only the leader knows the TTL and a new leader needs some time.
fn granted_ttl(client: &Client, id: i64) -> i64 {
    let what = format!("the time to live of lease {id}");
    let lease = eventually(&what, || client.time_to_live(id).ok());
    assert!(lease.ttl > 0, "lease {id} is listed, but has expired: {lease:?}");
    lease.granted_ttl
}

#[track_caller]
fn assert_same_keys((name, keys): (&str, &[KeyValue]), (other_name, others): (&str, &[KeyValue])) {
    let difference = keys.iter().zip(others).find(|(key, other)| key != other);
    assert_eq!(difference, None, "{name} and {other_name}: the first key that differs");
    assert_eq!(keys.len(), others.len(), "{name} and {other_name}: the number of keys");
}
