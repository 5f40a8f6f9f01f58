//! The commands `verify` and `salvage`.

use std::path::{Path, PathBuf};

use etcd_cli::{Failure, ParsedArgs, quote, shell_word};
use etcd_migration::{Authentication, DamageReport, DataPaths};

use crate::arguments::{member_flag, path};
use crate::report::Recovered;

/// Lists the damage of a data directory, and fails if there is any.
pub(crate) fn verify(parsed: &ParsedArgs) -> Result<String, Failure> {
    match lines(&etcd_migration::verify(&paths(parsed))?) {
        lines if lines.is_empty() => Ok("no damage found\n".to_owned()),
        lines => Err(Failure::error(format!(
            "the data are damaged\n{lines}A member with peers recovers from them. For a single-member cluster, see `etcdutl salvage --help`."
        ))),
    }
}

/// Writes a snapshot, and lists what it lacks.
pub(crate) fn salvage(parsed: &ParsedArgs) -> Result<Recovered, Failure> {
    let target = parsed.text("to");
    let authentication = match &*parsed.text("auth") {
        "" => Authentication::Unchanged,
        "on" => Authentication::On,
        "off" => Authentication::Off,
        other => {
            return Err(Failure::error(format!("--auth must be on or off, not {}", quote(other))));
        }
    };
    let report = etcd_migration::salvage(&paths(parsed), Path::new(&target), authentication)?;
    let lines = lines(&report);
    let revision = report.copy.revision;
    let words = [shell_word(target.as_bytes())].into_iter().chain(member_flag(parsed));
    let words = Vec::from_iter(words).join(" ");
    let output = format!(
        "{lines}Snapshot saved at {target}; restore it with `etcdutl member restore {words}`\n\
         It has the writes up to revision {revision}. `etcdutl compare` says whether a backup has more.\n"
    );
    Ok(Recovered { output, copy: Some(report.copy) })
}

fn paths(parsed: &ParsedArgs) -> DataPaths {
    DataPaths { data_dir: PathBuf::from(&parsed.arguments[0]), wal_dir: path(parsed, "wal-dir") }
}

fn lines(report: &DamageReport) -> String {
    let lost = report
        .lost_values
        .iter()
        .map(|(key, revision)| format!("lost: {} at revision {revision}\n", quote(key)));
    report.findings.iter().map(|finding| format!("{finding}\n")).chain(lost).collect()
}
