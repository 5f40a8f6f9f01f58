//! What a restore knows of the cluster after the restored state: the revisions that clients have seen, and the access
//! that was closed.

use chrono::Utc;
use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::{AuthState, SnapshotRestore, bump_beyond};

use super::earlier::Earlier;
use super::new_cluster::NewCluster;
use crate::compare::source::Source;
use crate::plan;
use crate::report::Recovered;

/// Without data, the bump is one revision for each such span of Unix time: 10,000 a second. Few clusters write faster
/// for their whole life, so it passes the revisions of an earlier restore of the same snapshot.
const MICROS_PER_REVISION: u64 = 100;

pub(super) struct LaterData<'a> {
    /// The highest revision in any known copy; zero without one.
    pub(super) used_revision: i64,
    earlier: &'a Earlier,
    /// Whether this host chooses the bump for all.
    chooses_bump: bool,
    wants_old_users: bool,
}

impl<'a> LaterData<'a> {
    pub(super) fn new(
        parsed: &ParsedArgs,
        cluster: &NewCluster,
        earlier: &'a Earlier,
        timelines: &[Source],
    ) -> Result<Self, Failure> {
        let used = timelines.iter().map(|it| it.revision).chain(earlier.revision());
        Ok(LaterData {
            used_revision: used.chain(plan::used_revision()?).max().unwrap_or_default(),
            earlier,
            chooses_bump: cluster.is_first_host && !parsed.is_set("bump-revision"),
            wants_old_users: parsed.is_true("old-users"),
        })
    }

    /// Checks the users of a snapshot, and gives its leases new ids. Returns the bump, for which the flags say `given`.
    pub(super) fn adapt_snapshot(
        &self,
        snapshot: &mut SnapshotRestore,
        given: u64,
    ) -> Result<u64, Failure> {
        let revision = snapshot.revision()?;
        // A damaged snapshot fails the restore later.
        let is_later =
            |copy: &Source| snapshot.may_precede(&copy.provenance, copy.revision).unwrap_or(false);
        self.check_access(snapshot.provenance().auth, is_later)?;
        let has_data =
            plan::used_revision()? >= Some(revision) || self.earlier.latest().is_some_and(is_later);
        let beyond_used = bump_beyond(revision, self.used_revision);
        let by_time = Utc::now().timestamp_micros().max(0).unsigned_abs() / MICROS_PER_REVISION;
        let bump = match self.chooses_bump {
            true if has_data => beyond_used,
            true => beyond_used.max(by_time),
            false => given,
        };
        if bump > 0 {
            snapshot.replace_lease_ids(revision.saturating_add_unsigned(bump))?;
        }
        Ok(bump)
    }

    /// The backup may have ended before the last change of users.
    pub(super) fn check_backup(&self, restored: &Recovered) -> Result<(), Failure> {
        self.check_access(restored.auth, |copy| Some(copy.revision) >= restored.revision)
    }

    /// Compares with the latest data. If those are open and not `is_later`, a member on a new disk may have founded them,
    /// and the data before them count.
    fn check_access(
        &self,
        restored: AuthState,
        is_later: impl Fn(&Source) -> bool,
    ) -> Result<(), Failure> {
        let mut copies = self.earlier.copies.iter().map(|(_, copy)| copy);
        let latest = copies.find(|copy| copy.provenance.auth.is_enabled || is_later(copy));
        let mut known = latest.map(|copy| copy.provenance.auth).into_iter().chain(plan::auth()?);
        if self.wants_old_users || !known.any(|later| restored.may_reopen(later)) {
            return Ok(());
        }
        let (reason, remedy) = match restored.is_enabled {
            true => ("users or roles have changed since this copy", "repeat those changes"),
            false => ("authentication is on in this member, and off in this copy", "turn it on"),
        };
        Err(Failure::error(format!(
            "{reason}, so a restore may let in clients that are locked out. Nothing was changed\n\
             To restore it all the same, give --old-users, and {remedy} before clients connect"
        )))
    }
}
