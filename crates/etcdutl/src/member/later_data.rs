//! What a recovery knows of the cluster after the recovered state: the revisions that clients have seen, and the access
//! that was closed.

use chrono::Utc;
use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::{AuthState, SnapshotRestore, UsedRevisions};

use super::earlier::Earlier;
use super::new_cluster::NewCluster;
use crate::compare::source::Source;
use crate::plan;
use crate::report::Recovered;

pub(super) struct LaterData<'a> {
    earlier: &'a Earlier,
    /// Those of the member's own backup.
    timelines: &'a [Source],
    /// The highest revision of the chart's running members.
    running_revision: Option<i64>,
    /// Whether the source is the member's own backup. Its restore looks at the timelines by itself.
    is_own_backup: bool,
    /// Whether this host chooses the bump for all.
    chooses_bump: bool,
    wants_old_users: bool,
}

impl<'a> LaterData<'a> {
    pub(super) fn new(
        parsed: &ParsedArgs,
        cluster: &NewCluster,
        earlier: &'a Earlier,
        timelines: &'a [Source],
        is_own_backup: bool,
    ) -> Result<Self, Failure> {
        Ok(LaterData {
            earlier,
            timelines,
            running_revision: plan::used_revision()?,
            is_own_backup,
            chooses_bump: cluster.is_first_host && !parsed.is_set("bump-revision"),
            wants_old_users: parsed.is_true("old-users"),
        })
    }

    fn used(&self, may_be_incomplete: bool) -> UsedRevisions {
        let timelines = self.timelines.iter().filter(|_| !self.is_own_backup);
        let used = timelines.map(|it| it.revision).chain(self.earlier.revision());
        UsedRevisions {
            highest: used.chain(self.running_revision).max().unwrap_or_default(),
            may_be_incomplete,
            now_micros: if self.chooses_bump { Utc::now().timestamp_micros() } else { 0 },
        }
    }

    /// An archive shows earlier restores only if the restored members have written to it.
    pub(super) fn used_for_backup(&self) -> UsedRevisions {
        self.used(!self.is_own_backup)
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
        self.check_access(snapshot.provenance().auth, revision, is_later)?;
        let has_data =
            self.running_revision >= Some(revision) || self.earlier.latest().is_some_and(is_later);
        let bump = if self.chooses_bump { self.used(!has_data).bump(revision) } else { given };
        if bump > 0 {
            snapshot.replace_lease_ids(revision.saturating_add_unsigned(bump))?;
        }
        Ok(bump)
    }

    /// The timeline may have ended before the last change of users.
    pub(super) fn check_backup(&self, restored: &Recovered) -> Result<(), Failure> {
        let revision = restored.revision.unwrap_or_default();
        self.check_access(restored.auth, revision, |copy| copy.revision >= revision)
    }

    /// Compares with the latest data. If those are open and not `is_later`, a member on a new disk may have founded them,
    /// and the data before them count.
    fn check_access(
        &self,
        restored: AuthState,
        revision: i64,
        is_later: impl Fn(&Source) -> bool,
    ) -> Result<(), Failure> {
        if self.wants_old_users {
            return Ok(());
        }
        let mut copies = self.earlier.copies.iter().map(|(_, copy)| copy);
        let latest = copies.find(|copy| copy.provenance.auth.is_enabled || is_later(copy));
        for later in latest.map(|copy| copy.provenance.auth).into_iter().chain(plan::auth()?) {
            ensure_closed(restored, later, "this member")?;
        }
        check_access_by_backup(restored, revision, self.timelines)
    }
}

/// Compares the state at `revision` with the timeline that was written last. An open one with earlier revisions does not
/// count, since members on new disks may have founded it.
pub(super) fn check_access_by_backup(
    recovered: AuthState,
    revision: i64,
    timelines: &[Source],
) -> Result<(), Failure> {
    let counts = |it: &&Source| it.provenance.auth.is_enabled || it.revision >= revision;
    let latest = timelines.iter().filter(counts).max_by_key(|it| it.provenance.written_micros);
    latest.map_or(Ok(()), |it| ensure_closed(recovered, it.provenance.auth, &it.name))
}

fn ensure_closed(recovered: AuthState, later: AuthState, place: &str) -> Result<(), Failure> {
    if !recovered.may_reopen(later) {
        return Ok(());
    }
    let (reason, remedy) = match recovered.is_enabled {
        true => ("users or roles have changed since this copy", "repeat those changes"),
        false => ("authentication is off in this copy, and was turned on since", "turn it on"),
    };
    Err(Failure::error(format!(
        "{reason}, so it may let in clients that are locked out. Nothing was changed\n\
         The later users are in {place}\n\
         To use this copy all the same, give --old-users, and {remedy} before clients connect"
    )))
}
