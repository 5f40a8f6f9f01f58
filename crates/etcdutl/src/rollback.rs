//! The command `rollback`.

use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::{DataPaths, EtcdVersion, Inspection, RollbackOptions, RollbackPlan};

use crate::arguments;

/// Turns this server's data directory into one of etcd, and says what to start.
pub(crate) fn rollback(parsed: &ParsedArgs) -> Result<String, Failure> {
    let paths = arguments::data_paths(parsed);
    let mut options = RollbackOptions::default();
    options.to_original = parsed.is_true("to-original");
    options.version = arguments::target_version(parsed)?;
    options.is_dry_run = parsed.is_true("dry-run");
    options.lock_timeout = parsed.time_limit("timeout");
    if options.to_original && options.version.is_some() {
        return Err(Failure::bad_arguments(
            "--to-original converts nothing: leave --target-version out",
        ));
    }
    let data_dir = paths.data_dir.display();
    if etcd_migration::finish_export(&paths, &options)? {
        let wal_dir = paths.etcd_wal();
        return Ok(match options.is_dry_run {
            true => format!("the export {data_dir} can be finished\n"),
            false => format!(
                "the export is finished: start etcd with --data-dir {data_dir} --wal-dir {}\n",
                wal_dir.display()
            ),
        });
    }
    let Some(RollbackPlan { version, revision, suffix, last_entry, .. }) =
        etcd_migration::rollback(&paths, &options)?
    else {
        let inspection = options.version.and_then(|_| Inspection::of(&paths, usize::MAX).ok());
        let found = inspection.and_then(|it| it.cluster_version);
        ensure_version(&paths, found.as_deref(), options.version)?;
        return Ok(format!("{data_dir} has etcd's format already; nothing was changed\n"));
    };
    // An interrupted rollback is finished for the version with which it began.
    if !options.is_dry_run {
        ensure_version(&paths, version.as_deref(), options.version)?;
    }
    let etcd = version.map_or("the earlier etcd".to_owned(), |it| format!("etcd {it}"));
    let data = revision
        .map_or("without the writes since the move".to_owned(), |it| format!("at revision {it}"));
    if options.is_dry_run {
        let mut text = format!("{data_dir} can be rolled back to {etcd}, {data}\n");
        if let Some((term, index)) = last_entry {
            text += &format!("Its last entry has term {term}, index {index}\n");
        }
        return Ok(text);
    }
    let wal_dir = paths.wal_dir.as_ref().map(|it| format!(" --wal-dir {}", it.display()));
    Ok(format!(
        "{data_dir} is rolled back, {data}\n\
         Do the same for all members. Then start {etcd} with its usual flags and --data-dir {data_dir}{}\n\
         The earlier data are kept as *{suffix}: remove them when etcd works\n",
        wal_dir.unwrap_or_default()
    ))
}

/// Fails if a directory of etcd is known to be for another version than `wanted`.
fn ensure_version(
    paths: &DataPaths,
    found: Option<&str>,
    wanted: Option<EtcdVersion>,
) -> Result<(), Failure> {
    match found.and_then(|it| it.parse::<EtcdVersion>().ok()).zip(wanted) {
        Some((found, wanted)) if found != wanted => Err(Failure::error(format!(
            "{} has the format of etcd {found}, not {wanted}\n\
             To convert it, start this server on all members, wait until they are healthy, stop them, \
             and run this command again",
            paths.data_dir.display()
        ))),
        _ => Ok(()),
    }
}
