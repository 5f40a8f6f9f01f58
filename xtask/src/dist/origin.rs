//! The file that says what the packages were made from.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::subprocess::output;

/// Its name, beside the packages. The first line is that of [`commit`], and the second says how the programs were built.
pub(crate) const FILE: &str = "ORIGIN";

/// Returns the line `Commit ID`, or `None` if the checkout differs from its last commit.
pub(crate) fn commit(root: &Path) -> Result<Option<String>> {
    let git = |line: &str| output(Command::new("git").current_dir(root).args(line.split(' ')));
    let changes = git("--no-optional-locks status --porcelain --untracked-files=all")?;
    let id = git("rev-parse HEAD")?;
    Ok(changes.is_empty().then(|| format!("Commit {}", id.trim())))
}

pub(super) fn text(root: &Path, programs: &str) -> String {
    // Sources without a repository can be packaged too.
    let commit = commit(root).ok().flatten();
    format!("{}\n{programs}\n", commit.as_deref().unwrap_or("Sources that are not committed"))
}
