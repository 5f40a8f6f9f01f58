//! Finishes an export on the host of its member.
//!
//! The exporting host cannot reach the `--wal-dir` of another one, which etcd would empty. So such an
//! export stays behind a guard until its WAL is in that directory.

use std::path::{self, Path};

use crate::directory::exported_wal::{self, Found};
use crate::directory::guard::{self, EXPORT};
use crate::directory::staging;
use crate::export::rollback::RollbackOptions;
use crate::{DataPaths, Error, files};

/// Puts the WAL of an export into the `--wal-dir` of its member, and lets etcd start on both. Returns
/// `false` if `paths` name no export that waits for this.
///
/// # Errors
/// No `--wal-dir` is given, or it has the WAL of another member or one that an etcd has used.
pub fn finish_export(paths: &DataPaths, options: &RollbackOptions) -> Result<bool, Error> {
    let _lock = staging::lock(&paths.member())?;
    let (guarded, own_wal) = (paths.data_dir.join(EXPORT), paths.member().join("wal"));
    let is_guarded = guarded.is_dir();
    let from = if is_guarded { guarded.join("wal") } else { own_wal.clone() };
    if !is_guarded && !lacks_wal(paths, &from)? {
        return Ok(false);
    }
    if options.to_original || options.version.is_some() {
        let reason = "it is an export: leave --to-original and --target-version out";
        return Err(Error::data(&paths.data_dir, reason));
    }
    let Some(wal_dir) = &paths.wal_dir else {
        let reason = format!(
            "it is an export: give the --wal-dir that etcd will get, or {} if it gets none",
            own_wal.display()
        );
        return Err(Error::data(&paths.data_dir, reason));
    };
    exported_wal::ensure_unused(wal_dir)?;
    let found = exported_wal::find(wal_dir)?;
    if found != Found::Nothing && found != exported_wal::find(&from)? {
        let reason = "it has the WAL of another member: give this member's --wal-dir";
        return Err(Error::data(wal_dir, reason));
    }
    if options.is_dry_run {
        return Ok(true);
    }
    if path::absolute(wal_dir).ok() != path::absolute(&own_wal).ok() {
        files::create_like(&from, wal_dir)?;
        exported_wal::replace(&from, wal_dir)?;
    }
    if is_guarded {
        guard::replace(&paths.member(), &guarded)?;
    }
    Ok(true)
}

/// Whether an export of a member without a `--wal-dir` is given one that has no WAL.
fn lacks_wal(paths: &DataPaths, own_wal: &Path) -> Result<bool, Error> {
    let Some(wal_dir) = &paths.wal_dir else { return Ok(false) };
    Ok(paths.has_etcd_database()?
        && !files::exists(&paths.state())?
        && !etcd_wal::Wal::exists(wal_dir)?
        && matches!(exported_wal::find(own_wal)?, Found::Unused(_)))
}
