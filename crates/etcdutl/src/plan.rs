//! What the chart's first job of a restore decides for the second one, as the first host does for the others.
//!
//! Variables carry it, and what the jobs must know of the members, since only the chart's procedures need them.

use std::path::Path;
use std::{env, fs};

use etcd_cli::Failure;
use etcd_migration::{AuthState, DataPaths};

use crate::report::Recovered;

/// The revisions that clients may have seen, with white space between them.
const USED_REVISIONS: &str = "RESTORE_USED_REVISIONS";
/// The auth revision of the running cluster, if its authentication is on.
const AUTH_REVISION: &str = "RESTORE_AUTH_REVISION";
/// The member's data directory, if the job restores beside it.
const MEMBER_DIR: &str = "RESTORE_MEMBER_DIR";
/// The file that gets the plan: on each line a name and its value.
const PLAN_FILE: &str = "RESTORE_PLAN_FILE";

/// The revision that a restore must pass, if the job knows one.
pub(crate) fn used_revision() -> Result<Option<i64>, Failure> {
    highest(&env::var(USED_REVISIONS).unwrap_or_default())
}

/// How far the running cluster restricts access, if the job knows that it does.
pub(crate) fn auth() -> Result<Option<AuthState>, Failure> {
    let Some(text) = env::var(AUTH_REVISION).ok().filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let revision = text
        .parse()
        .map_err(|_| Failure::bad_arguments(format!("{AUTH_REVISION}: {text:?} is no revision")))?;
    Ok(Some(AuthState { is_enabled: true, revision }))
}

/// The data that the restored ones will replace, if those are elsewhere.
pub(crate) fn member_paths() -> Option<DataPaths> {
    let data_dir = env::var_os(MEMBER_DIR).filter(|it| !it.is_empty())?;
    Some(DataPaths { data_dir: data_dir.into(), wal_dir: None })
}

/// Writes the plan, if a file is named for it.
pub(crate) fn write(recovered: &Recovered) -> Result<(), Failure> {
    let Some(file) = env::var_os(PLAN_FILE) else { return Ok(()) };
    let Recovered { bump, state_flags, .. } = recovered;
    let plan = format!("bump {bump}\nstate {}\n", state_flags.join(" "));
    fs::write(&file, plan).map_err(|error| Failure::io("write", Path::new(&file), &error))
}

/// The numbers come from metrics, which may write them as floats.
fn highest(revisions: &str) -> Result<Option<i64>, Failure> {
    let mut highest = None;
    for text in revisions.split_whitespace() {
        let revision = text.parse::<f64>().ok().filter(|it| it.is_finite()).ok_or_else(|| {
            Failure::bad_arguments(format!("{USED_REVISIONS}: {text:?} is no revision"))
        })?;
        highest = highest.max(Some(revision as i64));
    }
    Ok(highest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_revision_counts() {
        assert_eq!(highest("9 1.000000012e+09\n10").ok(), Some(Some(1_000_000_012)));
        assert_eq!(highest(" \n").ok(), Some(None));
        assert!(highest("7 many").is_err());
    }
}
