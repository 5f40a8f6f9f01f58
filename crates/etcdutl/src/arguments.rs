//! Arguments that several commands have.

use std::path::{Path, PathBuf};

use etcd_cli::{Failure, ParsedArgs, shell_word};
use etcd_migration::{DataPaths, EtcdVersion};

pub(crate) fn path(parsed: &ParsedArgs, flag: &str) -> Option<PathBuf> {
    Some(parsed.text(flag)).filter(|text| !text.is_empty()).map(PathBuf::from)
}

pub(crate) fn data_paths(parsed: &ParsedArgs) -> DataPaths {
    DataPaths { data_dir: parsed.text("data-dir").into(), wal_dir: path(parsed, "wal-dir") }
}

pub(crate) fn target_version(parsed: &ParsedArgs) -> Result<Option<EtcdVersion>, Failure> {
    let version = parsed.is_set("target-version").then(|| parsed.text("target-version").parse());
    version.transpose().map_err(|it| Failure::bad_arguments(format!("--target-version: {it}")))
}

/// The `--unit` or `--manifest` that was given, for a printed command.
pub(crate) fn member_flag(parsed: &ParsedArgs) -> Option<String> {
    let flag = ["unit", "manifest"].into_iter().find(|flag| parsed.is_set(flag))?;
    Some(format!("--{flag} {}", shell_word(parsed.text(flag).as_bytes())))
}

/// A snapshot or a data directory. In one of this server, `member/snap/db` means the directory.
pub(crate) fn snapshot_source(argument: &str) -> &Path {
    let data_dir = argument.strip_suffix("member/snap/db");
    let data_dir = data_dir.map(|it| Path::new(if it.is_empty() { "." } else { it }));
    let path = Path::new(argument);
    data_dir.filter(|it| !path.is_file() && it.join("member/state").is_dir()).unwrap_or(path)
}

/// Warns if a data directory of this server has its log elsewhere. A command that reads it lacks what is only there.
pub(crate) fn warn_without_log(path: &Path) {
    let paths = DataPaths { data_dir: path.to_owned(), wal_dir: None };
    let has_log = paths.log().read_dir().is_ok_and(|mut files| files.next().is_some());
    if paths.state().is_dir() && !has_log {
        let message = "the directory has no raft log, so the last writes before a crash may be \
                       missing; link its --wal-dir as member/log to see them";
        crate::log::warn(message, &[]);
    }
}
