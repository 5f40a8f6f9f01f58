//! What each upload records about its timeline.

use std::time::Duration;

use etcd_mvcc::ClockJumps;

use crate::now_micros;

/// An idle cluster makes an upload without records after this time.
pub(crate) const HEARTBEAT_MICROS: i64 = 60_000_000;
pub(crate) const DAY_MICROS: i64 = 24 * 3600 * 1_000_000;

/// These fields follow those of `Header`. Any of them may be absent.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TimelineState {
    /// The chain has every command that was acknowledged before this time. It is set in a
    /// heartbeat, and repeated by following uploads that only change this state, and by the manifest of a
    /// base that follows no newer change.
    #[prost(int64, tag = "8")]
    pub(crate) complete_micros: i64,
    /// The jumps of the clock, up to the end of this upload or later; absent if there are none.
    #[prost(message, optional, tag = "30")]
    pub(crate) clock_jumps: Option<ClockJumps>,
    /// The retention that is in force, as [`retention_micros`] gives it.
    #[prost(int64, tag = "9")]
    pub(crate) retention_micros: i64,
    /// A retention that waits to replace it.
    #[prost(int64, tag = "10")]
    pub(crate) shorter_retention_micros: i64,
    #[prost(int64, tag = "11")]
    pub(crate) shorter_since_micros: i64,
    /// The id of the oldest base.
    #[prost(fixed32, tag = "12")]
    pub(crate) oldest_base: u32,
    /// When that base was completed; zero without one.
    #[prost(int64, tag = "13")]
    pub(crate) oldest_micros: i64,
    /// The missing objects that were reported already.
    #[prost(uint32, tag = "14")]
    pub(crate) missing_objects: u32,
    /// When the last gap was made or found. It is reset to zero once the gap is older than the
    /// retention.
    #[prost(int64, tag = "15")]
    pub(crate) gap_micros: i64,
    /// The text of an [`Origin`](crate::Origin), or empty.
    #[prost(string, tag = "16")]
    pub(crate) origin: String,
    /// The last chain whose uploader had other data than the next one; zero if there is none.
    #[prost(uint32, tag = "17")]
    pub(crate) differing_chain: u32,
    /// The uploader's running checksum, at the end of this upload or later; empty if it had none.
    #[prost(bytes = "vec", tag = "18")]
    pub(crate) checksum: Vec<u8>,
    /// The names of the newest objects that a leader has found damaged. They may be whole again.
    #[prost(string, repeated, tag = "19")]
    pub(crate) damaged_objects: Vec<String>,
    /// Whether authentication is on, at the end of this upload or later.
    #[prost(bool, tag = "20")]
    pub(crate) has_authentication: bool,
    /// The revision of the users and roles, at the same moment.
    #[prost(uint64, tag = "22")]
    pub(crate) auth_revision: u64,
    /// Their [`UsersHash`](etcd_recovery::UsersHash), while authentication is on.
    #[prost(fixed32, optional, tag = "23")]
    pub(crate) users_hash: Option<u32>,
    /// The digest of the uploader's running checksum at the end of this upload; zero if it had none.
    #[prost(fixed64, tag = "21")]
    pub(crate) checksum_digest: u64,
}

impl TimelineState {
    pub(crate) fn is_recorded(&self) -> bool {
        self.retention_micros != 0
    }

    pub(crate) fn add_clock_jumps(&mut self, jumps: &ClockJumps) {
        if !jumps.is_empty() {
            self.clock_jumps.get_or_insert_default().merge(jumps);
        }
    }

    pub(crate) fn forget_expired_gap(&mut self, now_micros: i64) {
        if self.is_recorded() && now_micros.saturating_sub(self.gap_micros) > self.retention_micros
        {
            self.gap_micros = 0;
        }
    }

    /// A new base is due after this time.
    pub(crate) fn max_base_age_micros(&self) -> i64 {
        DAY_MICROS.min(if self.is_recorded() { self.retention_micros / 2 } else { i64::MAX })
    }

    /// When the shorter retention comes into force.
    pub(crate) fn shortening_micros(&self) -> Option<i64> {
        (self.shorter_retention_micros != 0)
            .then(|| self.shorter_since_micros.saturating_add(DAY_MICROS))
    }
}

/// Whether a cluster that has confirmed this time still uploads, by this machine's clock.
pub(crate) fn is_recent(complete_micros: i64) -> bool {
    now_micros().abs_diff(complete_micros) < HEARTBEAT_MICROS.unsigned_abs() * 3 / 2
}

/// Zero means for ever, and so becomes the largest number.
pub(crate) fn retention_micros(retention: Duration) -> i64 {
    let micros = i64::try_from(retention.as_micros()).ok().filter(|_| !retention.is_zero());
    micros.map_or(i64::MAX, |micros| micros.max(1))
}

/// As `--backup-retention` takes it.
pub(crate) fn retention_text(micros: i64) -> String {
    match micros {
        i64::MAX => "0".to_owned(),
        _ if micros % DAY_MICROS == 0 => format!("{}d", micros / DAY_MICROS),
        _ if micros % 3_600_000_000 == 0 => format!("{}h", micros / 3_600_000_000),
        _ => format!("{:?}", Duration::from_micros(micros.unsigned_abs())),
    }
}
