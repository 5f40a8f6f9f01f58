//! The command `rollback`.

use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::{DataPaths, EtcdVersion, Inspection, RollbackOptions, RollbackPlan};

use crate::progress::print_error;
use crate::settings::Settings;
use crate::{arguments, checksum_alarm, debian};

/// A restore writes files of etcd, which the next start imports and keeps as the original ones.
const ORIGINAL_DATA: &str = "to the data of the last restore, or of the migration if there was none, without the later writes";

/// Turns this server's data directory into one of etcd, and says what to start.
pub(crate) fn rollback(parsed: &ParsedArgs) -> Result<String, Failure> {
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
    match ["unit", "data-dir", "wal-dir"].map(|flag| parsed.is_set(flag)) {
        [false, true, _] => return run(&arguments::data_paths(parsed), &options, None),
        [true, false, false] => {}
        _ => return Err(Failure::error("give either --unit, or --data-dir and any --wal-dir")),
    }
    let (_, settings) = Settings::after_arguments(parsed, 0)?;
    settings.ensure_stopped()?;
    // The settings come first, so that etcd never starts without them, whatever becomes of the conversion.
    if let Some(unit) = settings.unit.as_ref().filter(|_| !options.is_dry_run) {
        print_error(&debian::hand_settings_over(unit, &settings.config.member.name)?);
    }
    run(&settings.paths, &options, Some(&settings))
}

fn run(
    paths: &DataPaths,
    options: &RollbackOptions,
    settings: Option<&Settings>,
) -> Result<String, Failure> {
    Ok(convert(paths, options, settings)? + checksum_alarm::advice(paths))
}

fn convert(
    paths: &DataPaths,
    options: &RollbackOptions,
    settings: Option<&Settings>,
) -> Result<String, Failure> {
    let data_dir = paths.data_dir.display();
    if etcd_migration::finish_export(paths, options)? {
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
        etcd_migration::rollback(paths, options)?
    else {
        return already_converted(paths, options, settings);
    };
    // An interrupted rollback is finished for the version with which it began.
    if !options.is_dry_run {
        ensure_version(paths, version.as_deref(), options.version)?;
    }
    let etcd = etcd_name(version.as_deref());
    let data = revision.map_or(ORIGINAL_DATA.to_owned(), |it| format!("at revision {it}"));
    if options.is_dry_run {
        let mut text = format!("{data_dir} can be rolled back to {etcd}, {data}\n");
        if let Some((term, index)) = last_entry {
            text += &format!("Its last entry has term {term}, index {index}\n");
        }
        return Ok(text);
    }
    let wal_dir = paths.wal_dir.as_ref().map(|it| format!(" --wal-dir {}", it.display()));
    let next = match settings {
        Some(settings) => next_steps(settings, options, version.as_deref()),
        None => format!(
            "Do the same for all members. Then start {etcd} with its usual flags and --data-dir {data_dir}{}",
            wal_dir.unwrap_or_default()
        ),
    };
    Ok(format!(
        "{data_dir} is rolled back, {data}\n{next}\n\
         The earlier data are kept as *{suffix}: remove them when etcd works\n"
    ))
}

fn already_converted(
    paths: &DataPaths,
    options: &RollbackOptions,
    settings: Option<&Settings>,
) -> Result<String, Failure> {
    let found = Inspection::of(paths, usize::MAX).ok().and_then(|it| it.cluster_version);
    ensure_version(paths, found.as_deref(), options.version)?;
    let version = options.version.or_else(|| found?.parse().ok()).map(|it| it.to_string());
    let settings = settings.filter(|_| !options.is_dry_run);
    let next = settings.map(|it| next_steps(it, options, version.as_deref()) + "\n");
    let (data_dir, next) = (paths.data_dir.display(), next.unwrap_or_default());
    Ok(format!("{data_dir} has etcd's format already; nothing was changed\n{next}"))
}

fn etcd_name(version: Option<&str>) -> String {
    version.map_or("the earlier etcd".to_owned(), |it| format!("etcd {it}"))
}

/// `version` is that of the etcd to start, if it is known.
fn next_steps(settings: &Settings, options: &RollbackOptions, version: Option<&str>) -> String {
    let flag = match options.to_original {
        true => " --to-original".to_owned(),
        false => version.map(|it| format!(" --target-version {it}")).unwrap_or_default(),
    };
    let others = settings.command_for_others(&format!("rollback{flag}"), "");
    let etcd = etcd_name(version);
    let install = match debian::has_package() {
        true => format!(". For Debian's, run:\n  {}{}", debian::INSTALL_ETCD, settings.and_start()),
        false => String::new(),
    };
    format!("On each other host, {others}\nThen install and start {etcd} on all{install}")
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
             To convert it, start etcd-rust on all members, wait until they are healthy, stop them, \
             and run this command again",
            paths.data_dir.display()
        ))),
        _ => Ok(()),
    }
}
