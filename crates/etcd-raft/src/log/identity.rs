//! The member and the cluster that a log belongs to.

use bytes::Bytes;
use etcd_membership::{ClusterId, MemberId};
use etcd_storage::{Log, LogOperation};

use crate::Error;

/// The name of the mark.
const IDENTITY: &str = "identity";

/// The member and the cluster of a data directory. It is written once, before the first entry, and takes precedence
/// over flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The member.
    pub member: MemberId,
    /// The member's cluster.
    pub cluster: ClusterId,
}

impl Identity {
    /// Reads it from a log; `None` if the log never belonged to a member.
    ///
    /// # Errors
    /// `Damaged` if it is unreadable.
    pub fn load(log: &Log) -> Result<Option<Identity>, Error> {
        let Some(bytes) = log.mark(IDENTITY) else { return Ok(None) };
        let damaged = || Error::Damaged(format!("{}: unreadable member id", log.path().display()));
        let (member, cluster) = bytes.split_at_checked(8).ok_or_else(damaged)?;
        let number = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes).map_err(|_| damaged());
        let (member, cluster) = (MemberId(number(member)?), ClusterId(number(cluster)?));
        Ok(Some(Identity { member, cluster }))
    }

    /// The operation that writes it into a log.
    pub fn save(self) -> LogOperation {
        let mut value = self.member.0.to_be_bytes().to_vec();
        value.extend_from_slice(&self.cluster.0.to_be_bytes());
        LogOperation::Mark { name: IDENTITY, value: Bytes::from(value) }
    }
}
