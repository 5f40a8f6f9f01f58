//! Exports this server's data as an etcd data directory.

pub(crate) mod snapshot_file;
pub(crate) mod working_copy;
pub(crate) mod v2_members;
pub(crate) mod etcd_member;
mod uncommitted;
mod refusal;
pub(crate) mod rollback;
pub(crate) mod delivery;

use std::path::Path;
use std::time::Duration;

use etcd_membership::{MemberId, Members};
use etcd_raft::{HardState, Identity, Position};

use crate::directory::exported_wal;
use crate::directory::guard::{self, EXPORT, UNFINISHED};
use crate::directory::member_lock::MemberLock;
use crate::export::etcd_member::EtcdMember;
use crate::export::working_copy::WorkingCopy;
use crate::{DataPaths, Error, EtcdVersion, files};

/// The result of an export.
#[derive(Debug, Clone)]
pub struct Exported {
    /// The member and the cluster that the new data directory belongs to.
    pub identity: Identity,
    /// The last entry of the log, whose effects the data hold.
    pub position: Position,
    /// All members of the cluster.
    pub members: Members,
}

/// Creates an etcd data directory in `target` from the data of a stopped member, which stay
/// unchanged. If `member` (a name or an id) is given, the directory is for that member of the same
/// cluster. Export all members from the data of the one with the most up-to-date log.
///
/// All log entries are applied, even those not known to be committed, as with
/// `--force-new-cluster`.
///
/// etcd empties a `--wal-dir` that has no WAL, so the export also puts its WAL there, in the place of an
/// unused one. With `member` it leaves that to [`finish_export`](crate::finish_export) on the member's
/// host, and until then every server refuses the new directory.
///
/// # Errors
/// The data are in use or corrupt, their member has lost data and has not caught up, `target` is not empty, or
/// `member` is unknown. No partial output is left in `target`.
pub fn export(paths: &DataPaths, target: &Path, member: Option<&str>) -> Result<Exported, Error> {
    export_for(paths, target, member, None)
}

/// Like [`export`], for this version of etcd. The default is the one that the data came from.
///
/// # Errors
/// As [`export`].
pub fn export_for(
    paths: &DataPaths,
    target: &Path,
    member: Option<&str>,
    version: Option<EtcdVersion>,
) -> Result<Exported, Error> {
    let (unfinished, finished) = (target.join(UNFINISHED), target.join("member"));
    let is_leftover = |name: &String| name == UNFINISHED || name == "member" && finished.is_file();
    if !files::names(target)?.iter().all(is_leftover) {
        return Err(Error::data(target, "it is not empty: name a new folder"));
    }
    let lock = MemberLock::take(paths, Some(Duration::ZERO))?;
    exported_wal::ensure_unused(&paths.etcd_wal())?;
    let is_new = !files::exists(target)?;
    let write = || {
        guard::reserve(target)?;
        files::remove(&unfinished)?;
        files::create(&unfinished)?;
        let mut copy = WorkingCopy::of(paths, &lock, &unfinished)?;
        if etcd_raft::is_recovering(&copy.log)? {
            return Err(refusal::without_data(paths, copy.identity.member));
        }
        copy.apply_all()?;
        let (position, members) = (copy.views.applied(), copy.views.cluster().members.clone());
        let identity = identity_of(member, copy.identity, &members)?;
        let hard_state = HardState { vote: MemberId(0), ..HardState::load(&copy.log)? };
        // A downgrade has set the cluster version that the operator wants.
        let is_downgraded = copy.views.cluster().downgrade.target.is_some();
        let version = version.or_else(|| EtcdVersion::origin(paths).filter(|_| !is_downgraded));
        EtcdMember::of(identity, &copy.views, hard_state, version)
            .write(&copy.views, &unfinished)?;
        drop(copy);
        files::copy_owner(&paths.member(), target)?;
        match (&paths.wal_dir, member) {
            (Some(_), Some(_)) => files::rename(&unfinished, &target.join(EXPORT))?,
            (Some(wal_dir), None) => {
                exported_wal::replace(&unfinished.join("wal"), wal_dir)?;
                guard::replace(&finished, &unfinished)?;
            }
            (None, _) => guard::replace(&finished, &unfinished)?,
        }
        Ok(Exported { identity, position, members })
    };
    write().inspect_err(|_| {
        // The cleanup is best effort: the original error is reported.
        let _ = (files::remove(&unfinished), std::fs::remove_file(&finished));
        let _ = is_new.then(|| std::fs::remove_dir(target));
    })
}

fn identity_of(member: Option<&str>, own: Identity, members: &Members) -> Result<Identity, Error> {
    let Some(wanted) = member else { return Ok(own) };
    let id: Option<MemberId> = wanted.parse().ok();
    let mut found = members.iter().filter(|member| member.name == wanted || Some(member.id) == id);
    let found = found.next().map(|member| Identity { member: member.id, ..own });
    found.ok_or_else(|| {
        let names: Vec<_> = members.iter().map(|m| format!("{} ({})", m.id, m.name)).collect();
        Error::UnknownMember { wanted: wanted.to_owned(), members: names.join(", ") }
    })
}
