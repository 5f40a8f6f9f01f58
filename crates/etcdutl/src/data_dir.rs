//! The commands `defrag` and `migrate`, which change the data of a stopped member.

use std::fs;
use std::time::Instant;

use etcd_apply::Version;
use etcd_cli::{Failure, ParsedArgs, quote, size};
use etcd_migration::storage_versions_between;
use etcd_migration::{DataPaths, DatabaseSize, Defragmentation, VersionedStorage};
use serde_json::{Value, json};

use crate::log;

/// The oldest storage version that can be migrated.
const OLDEST: Version = Version { major: 3, minor: 5 };

/// Rewrites a member's database without its free space.
pub(crate) fn defrag(parsed: &ParsedArgs) -> Result<String, Failure> {
    let data_dir = parsed.text("data-dir");
    let failure = |Failure { status, message }| {
        let message = format!("Failed to defragment etcd data[{data_dir}] ({message})");
        Failure { status, message }
    };
    defragment(parsed).map_err(failure)?;
    Ok(String::new())
}

fn defragment(parsed: &ParsedArgs) -> Result<(), Failure> {
    let started = Instant::now();
    let paths = paths(parsed)?;
    let defragmentation = Defragmentation::open(&paths, parsed.time_limit("timeout"))?;
    let path = json!(defragmentation.path.display().to_string());
    let before = defragmentation.size;
    let [bytes, in_use] = sizes(before);
    let fields = [("path", path.clone())].into_iter().chain(bytes).chain(in_use);
    log::info("defragmenting", &fields.collect::<Vec<_>>());
    let after = defragmentation.run()?;
    let [bytes, in_use] = sizes(after);
    let difference = |after: u64, before: u64| json!(after.cast_signed() - before.cast_signed());
    let (less, less_in_use) = (
        difference(after.bytes, before.bytes),
        difference(after.bytes_in_use, before.bytes_in_use),
    );
    let fields = [("path", path), ("current-db-size-bytes-diff", less)].into_iter().chain(bytes);
    let fields = fields.chain([("current-db-size-in-use-bytes-diff", less_in_use)]).chain(in_use);
    let fields = fields.chain([("took", json!(format!("{:?}", started.elapsed())))]);
    log::info("finished defragmenting directory", &fields.collect::<Vec<_>>());
    Ok(())
}

/// The log fields for the total size of a database, and for the size in use.
fn sizes(database: DatabaseSize) -> [[(&'static str, Value); 2]; 2] {
    let DatabaseSize { bytes, bytes_in_use } = database;
    [
        [("current-db-size-bytes", json!(bytes)), ("current-db-size", json!(size(bytes)))],
        [
            ("current-db-size-in-use-bytes", json!(bytes_in_use)),
            ("current-db-size-in-use", json!(size(bytes_in_use))),
        ],
    ]
}

/// Changes the storage version of a member's database.
pub(crate) fn migrate(parsed: &ParsedArgs) -> Result<String, Failure> {
    let target = target_version(&parsed.text("target-version")).map_err(Failure::bad_arguments)?;
    let paths = paths(parsed)?;
    if paths.state().is_dir() {
        let state = paths.state();
        let reason = "etcd-rust's data are of no version of etcd: there is nothing to migrate";
        return Err(Failure::error(format!("{}: {reason}", state.display())));
    }
    let storage = VersionedStorage::open(&paths, parsed.time_limit("timeout"))?;
    let Some(current) = storage.version else {
        log::error(
            "failed to detect storage version. Please make sure you are using data dir from etcd \
             v3.5 and older",
            &[],
        );
        return Err(Failure::error("missing term information"));
    };
    if current == target {
        let fields = [("storage-version", json!(current.short()))];
        log::info("storage version up-to-date", &fields);
        return Ok(String::new());
    }
    if let Err(error) = storage.check_log() {
        let error = format!("failed to read wal: {error}");
        log::error("Failed to finalize config", &[("error", json!(error))]);
        return Err(Failure::error(error));
    }
    match storage_versions_between(current, target) {
        Ok(steps) => {
            storage.write(target)?;
            for step in steps {
                let fields = [("new-storage-version", json!(step.to_string()))];
                log::info("updated storage version", &fields);
            }
        }
        Err(reason) => {
            if current.major != target.major {
                let fields = [
                    ("storage-version", json!(current.to_string())),
                    ("target-storage-version", json!(target.to_string())),
                ];
                log::error("Changing major storage version is not supported", &fields);
            }
            let error = format!("cannot create migration plan: {reason}");
            if !parsed.is_true("force") {
                return Err(Failure::error(error));
            }
            log::info("normal migrate failed, trying with force", &[("error", json!(error))]);
            storage.write(target)?;
            if target > OLDEST {
                let fields = [("storage-version", json!(target.short()))];
                log::warn("forcefully set storage version", &fields);
            } else {
                log::warn("forcefully cleared storage version", &[]);
            }
        }
    }
    Ok(String::new())
}

/// Parses `--target-version`. The error is etcd's text.
fn target_version(text: &str) -> Result<Version, String> {
    let Some((major, minor)) = text.split_once('.').filter(|(_, minor)| !minor.contains('.'))
    else {
        return Err(format!("wrong target version format, expected \"X.Y\", got {}", quote(text)));
    };
    let number = |text: &str| {
        let is_decimal = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let number = text.parse().ok().filter(|_| is_decimal);
        number.ok_or_else(|| {
            let text = quote(text);
            format!(
                "failed to parse target version: strconv.ParseInt: parsing {text}: invalid syntax"
            )
        })
    };
    let version = Version { major: number(major)?, minor: number(minor)? };
    if version < OLDEST {
        let version = version.short();
        return Err(format!("target version \"{version}\" not supported. Minimal \"3.5\""));
    }
    Ok(version)
}

/// Returns the paths of `--data-dir`, which must contain a database.
fn paths(parsed: &ParsedArgs) -> Result<DataPaths, Failure> {
    let paths = DataPaths { data_dir: parsed.text("data-dir").into(), wal_dir: None };
    let database = paths.etcd_snap().join("db");
    match fs::metadata(&database) {
        Err(error) if !paths.state().is_dir() => Err(Failure::io("stat", &database, &error)),
        _ => Ok(paths),
    }
}
