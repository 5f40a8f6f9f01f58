//! Keeps the source from taking writes, with a CORRUPT alarm. NOSPACE would let deletions, expiries
//! and compactions through.
//!
//! Each process raises an alarm of its own, and lifts it only if it has made no data directory. So
//! the source stays unchanged from the first directory on, and all hosts get the same data. If the
//! process is killed, the next one for the same directory lifts its alarm.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use etcd_membership::ClusterId;
use etcd_proto::FENCE_MARK;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, StatusRequest};
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::source::Source;

/// The member id of an alarm has [`FENCE_MARK`], two bytes of the new cluster's id, and this many
/// random bits.
const RANDOM_BITS: u32 = 24;
/// For how long, and how often, lifting the alarm is tried.
const LIFT_TIMEOUT: Duration = Duration::from_secs(30);
const LIFT_INTERVAL: Duration = Duration::from_millis(500);

/// This process's alarm at the source.
pub(crate) struct Fence<'s> {
    source: &'s Source,
    /// The member id of the alarm.
    pub(crate) id: u64,
    /// Set while the alarm may be active and must be lifted after a failure.
    is_raised: Cell<bool>,
}

impl<'s> Fence<'s> {
    pub(crate) fn new(source: &'s Source, cluster: ClusterId) -> Fence<'s> {
        let random = RandomState::new().hash_one(()) >> (u64::BITS - RANDOM_BITS);
        let id = (FENCE_MARK << 16 | cluster.0 >> 48) << RANDOM_BITS | random;
        Fence { source, id, is_raised: Cell::new(false) }
    }

    /// Lifts the alarm of an earlier process that has made no data directory. Returns whether it was
    /// active.
    pub(crate) async fn lift_abandoned(source: &Source, id: u64) -> Result<bool, Error> {
        let fence = Fence { source, id, is_raised: Cell::new(false) };
        let is_active = fence.alarm(AlarmAction::Get).await?.contains(&id);
        if is_active {
            fence.lift().await?;
        }
        Ok(is_active)
    }

    pub(crate) async fn raise(&self) -> Result<(), Error> {
        // A request that fails or is dropped may still take effect.
        self.is_raised.set(true);
        self.alarm(AlarmAction::Activate).await.map(drop)
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised.get()
    }

    /// Whether the source knows of any CORRUPT alarm. Unlike a list of the alarms, this costs it no
    /// entry in its log.
    pub(crate) async fn may_have_begun(&self) -> Result<bool, Error> {
        let status = self.source.call(StatusRequest {});
        let name = AlarmType::Corrupt.as_str_name();
        Ok(status.await?.errors.iter().any(|error| error.contains(name)))
    }

    /// Whether any host of the same new cluster has raised an alarm.
    pub(crate) async fn has_begun(&self) -> Result<bool, Error> {
        let ids = self.alarm(AlarmAction::Get).await?;
        Ok(ids.iter().any(|id| id >> RANDOM_BITS == self.id >> RANDOM_BITS))
    }

    /// Fails if an operator has disarmed the alarm.
    pub(crate) async fn ensure_active(&self) -> Result<(), Error> {
        match self.alarm(AlarmAction::Get).await?.contains(&self.id) {
            true => Ok(()),
            false => Err(Error::Outdated("the alarm was disarmed during the cut-over".to_owned())),
        }
    }

    /// Leaves the alarm active, whatever fails later.
    pub(crate) fn keep(&self) {
        self.is_raised.set(false);
    }

    /// Deactivates the alarm. It waits for a source that is unreachable, which is why most cut-overs fail.
    pub(crate) async fn lift(&self) -> Result<(), Error> {
        let deadline = Instant::now() + LIFT_TIMEOUT;
        loop {
            match self.alarm(AlarmAction::Deactivate).await {
                Err(Error::Unreachable(_)) if Instant::now() < deadline => {
                    sleep(LIFT_INTERVAL).await
                }
                outcome => return outcome.map(drop),
            }
        }
    }

    async fn alarm(&self, action: AlarmAction) -> Result<Vec<u64>, Error> {
        let alarm = AlarmType::Corrupt.into();
        let request = AlarmRequest { action: action.into(), member_id: self.id, alarm };
        let response = self.source.call(request);
        Ok(response.await?.alarms.iter().map(|alarm| alarm.member_id).collect())
    }
}
