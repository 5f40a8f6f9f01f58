//! Decides whether the data of an etcd fit the quota.

use std::path::PathBuf;

use etcd_proto::etcdserverpb::AlarmType;

use crate::Error;
use crate::database::Database;

/// How much of the quota the data of an etcd take.
#[derive(Debug, Clone)]
pub(crate) struct Usage {
    database: PathBuf,
    bytes: u64,
    has_space_alarm: bool,
}

impl Usage {
    pub(crate) fn new(database: &Database, bytes: u64) -> Result<Usage, Error> {
        let has_space_alarm = database.alarms()?.iter().any(|it| it.alarm() == AlarmType::Nospace);
        Ok(Usage { database: database.path().to_owned(), bytes, has_space_alarm })
    }

    /// Fails if the first write would raise a `NOSPACE` alarm that etcd has not raised. A quota below 1 is none.
    pub(crate) fn check(&self, quota_bytes: i64) -> Result<(), Error> {
        if quota_bytes < 1 || self.bytes < quota_bytes.unsigned_abs() || self.has_space_alarm {
            return Ok(());
        }
        let reason = format!(
            "its data take {} bytes, and the quota is {quota_bytes}, so the cluster would take no \
             writes: raise --quota-backend-bytes",
            self.bytes
        );
        Err(Error::data(&self.database, reason))
    }
}
