//! What an undo, an import or the restore of a tenant does to one key.

use bytes::Bytes;
use etcd_kube::Write;
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};

use crate::past::reader::{is_lost, is_withheld};

pub(crate) struct Step {
    pub(crate) key: Bytes,
    /// What the key becomes; `None` deletes it.
    pub(crate) target: Option<KeyValue>,
    /// The key's revision when the plan was made; zero if it did not exist. The write is guarded by it.
    pub(crate) mod_revision: i64,
    /// The revision that created the key as it is now; zero if it does not exist.
    pub(crate) create_revision: i64,
    /// The length of the key and its value now, as a quota counts it; zero if it does not exist.
    pub(crate) live_bytes: i64,
    /// The same for `target`, whose value a restore keeps on disk.
    pub(crate) target_bytes: i64,
    /// Whether the key has a lease now, would get one, or is a Lease of Kubernetes.
    pub(crate) is_leased: bool,
    /// Set if the key is Kubernetes'.
    pub(crate) kubernetes: Option<Box<Write>>,
    pub(crate) status: Status,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Planned,
    Written(i64),
    /// Its txn got no response.
    Unknown,
    Changed,
    LeaseGone,
    /// Its lease has no keys and belongs to another user, so only that user and root may attach the key.
    ForeignLease,
    /// It may be a lock, which two clients would hold or none could take.
    Leased,
    /// With its comparison the value exceeds the limit for requests.
    TooLarge,
    /// Damage has destroyed the value that it should get.
    Damaged,
    /// The value that it should get is plain, and Kubernetes encrypts its resource now.
    Withheld,
    /// Kubernetes keeps it up to date itself.
    Bookkeeping,
    /// Deleting it would skip Kubernetes' finalizers.
    NeedsKubectl,
    /// Another Service has its cluster IP or its node port.
    AddressTaken,
    /// kube-apiserver has restored this IPAddress first.
    Repaired,
}

impl Step {
    /// `None` if the key already has the target value and lease. A lost value never counts as
    /// equal.
    pub(crate) fn new(now: Option<&KeyValue>, target: Option<KeyValue>) -> Option<Step> {
        let [have, want] = [now, target.as_ref()].map(|kv| kv.map(|kv| (&kv.value, kv.lease)));
        let is_target_lost = target.as_ref().is_some_and(is_lost);
        let differs = have != want || is_target_lost || now.is_some_and(is_lost);
        let key = Bytes::copy_from_slice(&now.or(target.as_ref()).filter(|_| differs)?.key);
        let [old, new] = [have, want].map(|it| it.map(|(value, _)| &value[..]));
        let kubernetes = Write::new(&key, old, new).map(Box::new);
        let has_lease = [have, want].into_iter().flatten().any(|(_, lease)| lease != 0);
        let is_leased = has_lease || kubernetes.as_ref().is_some_and(|write| write.is_lock());
        let (mod_revision, create_revision) =
            (mod_revision(now), now.map_or(0, |kv| kv.create_revision));
        let status = match &target {
            Some(kv) if is_withheld(kv) => Status::Withheld,
            _ if is_target_lost => Status::Damaged,
            _ => Status::Planned,
        };
        let live_bytes = quota_bytes(now);
        let target_bytes = quota_bytes(target.as_ref());
        Some(Step {
            key,
            target,
            mod_revision,
            create_revision,
            live_bytes,
            target_bytes,
            is_leased,
            kubernetes,
            status,
        })
    }

    /// One for a creation, and minus one for a deletion.
    pub(crate) fn added_keys(&self) -> i64 {
        i64::from(self.target.is_some()) - i64::from(self.mod_revision != 0)
    }

    /// By how much it grows its prefix. It is negative if the prefix shrinks.
    pub(crate) fn added_bytes(&self) -> i64 {
        self.target_bytes - self.live_bytes
    }

    /// `creation` is the word for a key that does not exist.
    pub(crate) fn action(&self, creation: &'static str) -> &'static str {
        match (&self.target, self.mod_revision) {
            (None, _) => "delete",
            (Some(_), 0) => creation,
            (Some(_), _) => "overwrite",
        }
    }

    /// The event that its write makes of the key's current value.
    pub(crate) fn event(&self, current: Option<&KeyValue>) -> Event {
        let kind = if self.target.is_some() { EventType::Put } else { EventType::Delete };
        let version = if self.mod_revision == 0 { 1 } else { 0 };
        Event {
            r#type: kind.into(),
            kv: self.target.clone().map(|kv| KeyValue { version, ..kv }),
            prev_kv: current.filter(|kv| !is_lost(kv)).cloned(),
        }
    }

    /// Whether the key is absent, or has an object that Kubernetes has begun to delete.
    pub(crate) fn undoes_deletion(&self) -> bool {
        self.mod_revision == 0 || self.kubernetes.as_ref().is_some_and(|it| it.ends_termination())
    }

    /// The write of one of Kubernetes' keys, unless it is done or the key is left.
    pub(crate) fn planned_object(&self) -> Option<&Write> {
        self.kubernetes.as_deref().filter(|_| self.status == Status::Planned)
    }

    pub(crate) fn written_at(&self) -> Option<i64> {
        if let Status::Written(revision) = self.status { Some(revision) } else { None }
    }
}

impl Status {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Status::Planned => "planned",
            Status::Written(_) => "written",
            Status::Unknown => "perhaps written",
            Status::Changed => "changed meanwhile",
            Status::LeaseGone => "lease is gone",
            Status::ForeignLease => "lease belongs to another user",
            Status::Leased => "has a lease",
            Status::TooLarge => "too large for a txn",
            Status::Damaged => "value is damaged",
            Status::Withheld => "plain value is withheld",
            Status::Bookkeeping => "kept by Kubernetes",
            Status::NeedsKubectl => "needs kubectl",
            Status::AddressTaken => "address is taken",
            Status::Repaired => "restored by Kubernetes",
        }
    }

    /// A key whose lease is gone would be gone without the mistake, too.
    pub(crate) fn is_failure(self) -> bool {
        !matches!(
            self,
            Status::Written(_)
                | Status::LeaseGone
                | Status::Leased
                | Status::Bookkeeping
                | Status::Repaired
        )
    }
}

pub(crate) fn quota_bytes(kv: Option<&KeyValue>) -> i64 {
    kv.map_or(0, |kv| (kv.key.len() + kv.value.len()) as i64)
}

/// The revision that a comparison sees.
pub(crate) fn mod_revision(kv: Option<&KeyValue>) -> i64 {
    kv.map_or(0, |kv| kv.mod_revision)
}
