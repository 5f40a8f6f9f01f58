//! The replicated state of the cluster itself: members, alarms, version and downgrade.

pub(crate) mod alarms;
pub(crate) mod downgrade;

use std::ops::ControlFlow;

use etcd_membership::{Member, MemberId, Members, REMOVED_RECORD};
use etcd_proto::membershippb::{ClusterMemberAttrSetRequest, DowngradeInfoSetRequest};
use etcd_raft::Membership;
use etcd_storage::{Batch, Storage, Table};

use crate::{Alarms, Downgrade, Error, Refusal, Version};

/// The key of the cluster's version in [`Table::Cluster`].
pub(crate) const VERSION: &[u8] = b"clusterVersion";

/// The cluster as of the last applied entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The members.
    pub members: Members,
    /// The active alarms.
    pub alarms: Alarms,
    /// The cluster version, such as "3.7.0". `None` until the leader has set the first one.
    pub version: Option<String>,
    /// The downgrade, if one is in progress.
    pub downgrade: Downgrade,
}

impl Cluster {
    /// Reads the stored cluster.
    pub(crate) fn load(storage: &Storage) -> Result<Cluster, Error> {
        let version = storage.get(Table::Cluster, VERSION)?;
        let version = version.map(|bytes| String::from_utf8(bytes.to_vec())).transpose();
        let version = version.map_err(|error| damaged("cluster", &error))?;
        let mut records = Vec::new();
        storage.scan(Table::Members, &[]..&[], |_, value| {
            records.push(value.to_vec());
            ControlFlow::Continue(())
        })?;
        let mut removed = Vec::new();
        storage.scan(Table::MembersRemoved, &[]..&[], |key, _| {
            removed.push(key.to_vec());
            ControlFlow::Continue(())
        })?;
        let members =
            Members::from_records(records, removed).map_err(|error| damaged("members", &error))?;
        let (alarms, downgrade) = (Alarms::load(storage)?, Downgrade::load(storage)?);
        Ok(Cluster { members, alarms, version, downgrade })
    }

    /// The cluster version as numbers.
    pub fn version_number(&self) -> Option<Version> {
        self.version.as_deref().and_then(Version::parse)
    }

    /// The storage version that etcd would write. `None` if the cluster version is unknown or below 3.6.
    pub fn storage_version(&self) -> Option<Version> {
        self.version_number()?.of_storage()
    }

    /// Applies a new raft membership to the members. Members that it does not list are removed, and
    /// their ids can never be added again. New ones are added as unstarted.
    pub(crate) fn reconcile(
        &mut self,
        membership: &Membership,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        let mut removed: Vec<MemberId> = self.members.removed().collect();
        for member in self.members.iter() {
            if !membership.members.contains_key(&member.id) {
                batch.delete(Table::Members, &member.key());
                batch.put(Table::MembersRemoved, &member.key(), REMOVED_RECORD);
                removed.push(member.id);
            }
        }
        let mut records = Vec::with_capacity(membership.members.len());
        for (id, raft_member) in &membership.members {
            let known = self.members.get(*id);
            let mut member = known.cloned().unwrap_or_else(|| Member::unstarted(*id, Vec::new()));
            member.peer_urls.clone_from(&raft_member.peer_urls);
            member.is_learner = raft_member.is_learner;
            let record = member.encode();
            if known != Some(&member) {
                if self.members.is_removed(*id) {
                    // Raft does not allow this. An error in the log is better than members that diverge.
                    tracing::error!(member = %id, "a removed member is in the membership again");
                    continue;
                }
                batch.put(Table::Members, &member.key(), &record);
            }
            records.push(record);
        }
        // The members are rebuilt from records, as the validation of single changes must not refuse
        // what raft has committed.
        let removed = removed.iter().map(|id| id.to_string().into_bytes());
        self.members =
            Members::from_records(records, removed).map_err(|error| damaged("members", &error))?;
        Ok(())
    }

    /// Stores the name and client URLs that a member published. Has no effect for a removed member.
    pub(crate) fn publish(
        &mut self,
        request: ClusterMemberAttrSetRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let id = MemberId(request.member_id);
        let attributes = request.member_attributes.unwrap_or_default();
        match self.members.set_attributes(id, attributes.name, attributes.client_urls) {
            Ok(member) => batch.put(Table::Members, &member.key(), &member.encode()),
            Err(etcd_membership::Error::IdRemoved) => {
                tracing::warn!(member = %id, "a removed member published its attributes");
            }
            Err(_) => {
                tracing::error!(member = %id, "an unknown member published its attributes");
                return Err(Refusal::MemberNotFound);
            }
        }
        Ok(())
    }

    /// Sets the cluster version.
    pub(crate) fn set_version(&mut self, version: String, batch: &mut Batch) {
        batch.put(Table::Cluster, VERSION, version.as_bytes());
        let short = |version: &str| Version::parse(version).map(Version::short);
        match (self.version.as_deref().and_then(short), short(&version)) {
            (None, cluster_version) => {
                tracing::info!(cluster_version, "set initial cluster version")
            }
            (from, to) => tracing::info!(from, to, "updated cluster version"),
        }
        self.version = Some(version);
    }

    /// Starts or ends a downgrade.
    pub(crate) fn set_downgrade(
        &mut self,
        request: &DowngradeInfoSetRequest,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let target = match request.enabled {
            true => Some(Version::parse(&request.ver).ok_or(Refusal::Malformed)?),
            false => None,
        };
        self.downgrade = Downgrade { target };
        self.downgrade.save(batch);
        Ok(())
    }
}

fn damaged(table: &'static str, error: &impl std::fmt::Display) -> Error {
    Error::Damaged { table, reason: error.to_string() }
}
