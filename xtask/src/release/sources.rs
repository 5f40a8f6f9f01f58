//! The files of the last commit, and how the working tree differs from it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};

use super::area::Area;
use super::part::Part;
use crate::subprocess::output;

/// The most paths that an error lists.
const SHOWN_PATHS: usize = 10;

pub(super) struct Sources {
    pub(super) root: PathBuf,
    pub(super) commit: String,
    pub(super) files: Vec<File>,
    /// The paths that may differ from the commit.
    changed: Vec<String>,
}

pub(super) struct File {
    pub(super) path: String,
    pub(super) area: Area,
    /// Git's mode and object id.
    pub(super) object: String,
    /// Shows an edit that was taken back.
    modified: Option<SystemTime>,
}

impl Sources {
    pub(super) fn read(root: &Path) -> Result<Sources> {
        let git = |line: &str| {
            let mut git = Command::new("git");
            output(git.current_dir(root).arg("--no-optional-locks").args(line.split(' ')))
        };
        let commit = git("rev-parse HEAD")?.trim().to_owned();
        let tree = git(&format!("ls-tree -r -z {commit}"))?;
        let files = tree.split('\0').filter_map(|entry| entry.split_once('\t'));
        let files = files.map(|(object, path)| File {
            path: path.to_owned(),
            area: Area::of(path),
            object: object.to_owned(),
            modified: fs::symlink_metadata(root.join(path)).and_then(|it| it.modified()).ok(),
        });
        let status = git("status --porcelain -z --no-renames --untracked-files=all")?;
        let changed = status.split('\0').filter_map(|entry| entry.get(3..));
        // The status hides the files that are marked with `--assume-unchanged` or `--skip-worktree`.
        let index = git("ls-files -v -z")?;
        let hidden = index.split('\0').filter(|entry| !entry.starts_with('H'));
        let changed = changed.chain(hidden.filter_map(|entry| entry.get(2..))).map(str::to_owned);
        Ok(Sources {
            root: root.into(),
            commit,
            files: files.collect(),
            changed: changed.collect(),
        })
    }

    pub(super) fn require_clean(&self) -> Result<()> {
        let shown = &self.changed[..self.changed.len().min(SHOWN_PATHS)];
        ensure!(
            shown.is_empty(),
            "a release is of one commit, but {} files differ from it or are hidden from `git status`. \
             Commit or remove the changes, and run this again:\n{}",
            self.changed.len(),
            shown.join("\n")
        );
        Ok(())
    }

    pub(super) fn read_by(&self, part: &Part) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| part.reads(&file.path, file.area))
    }

    /// Whether nothing that the part reads was touched since the `earlier` state, which was clean.
    pub(super) fn are_untouched_since(&self, earlier: &Sources, part: &Part) -> bool {
        fn state(file: &File) -> (&str, &str, Option<SystemTime>) {
            (&file.path, &file.object, file.modified)
        }
        self.read_by(part).map(state).eq(earlier.read_by(part).map(state))
            && !self.changed.iter().any(|path| part.reads(path, Area::of(path)))
    }

    /// Returns the text of all chosen files, one after the other.
    pub(super) fn text(&self, is_chosen: impl Fn(&File) -> bool) -> Result<String> {
        let read = |file: &File| {
            let bytes = fs::read(self.root.join(&file.path)).context(file.path.clone())?;
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        self.files.iter().filter(|file| is_chosen(file)).map(read).collect()
    }
}

#[cfg(test)]
impl Sources {
    /// Lists the directories that the table reads. It needs no git, and sees files that are not committed yet.
    pub(super) fn of_working_tree(root: &Path) -> Sources {
        let mut find = Command::new("find");
        let found = output(find.current_dir(root).args(["deploy", "tests", "-type", "f"])).unwrap();
        let file = |path: &str| File {
            path: path.to_owned(),
            area: Area::of(path),
            object: String::new(),
            modified: None,
        };
        let files = found.lines().map(file).collect();
        Sources { root: root.into(), commit: String::new(), files, changed: Vec::new() }
    }
}
