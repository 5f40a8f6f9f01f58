//! A directory in which the files of a package are laid out.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::subprocess::{output, run_checked};

/// All names are relative to the root. Missing parent directories are created.
pub(super) struct FileTree {
    pub(super) root: PathBuf,
}

impl FileTree {
    /// Creates an empty directory, in place of an existing one.
    pub(super) fn create(root: PathBuf) -> Result<FileTree> {
        if root.exists() {
            fs::remove_dir_all(&root).with_context(|| format!("removing {}", root.display()))?;
        }
        fs::create_dir_all(&root).with_context(|| format!("creating {}", root.display()))?;
        Ok(FileTree { root })
    }

    /// Like [`FileTree::create`], inside this tree.
    pub(super) fn subtree(&self, name: &str) -> Result<FileTree> {
        FileTree::create(self.path(name))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name.trim_start_matches('/'))
    }

    pub(super) fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> Result<()> {
        fs::write(self.prepare(name)?, contents).with_context(|| format!("writing {name}"))
    }

    /// Copies a file or the contents of a directory, and makes the copy readable by all.
    pub(super) fn copy(&self, from: &Path, name: &str) -> Result<()> {
        let to = self.prepare(name)?;
        // `-H` follows `from` if it is a link, and keeps the links below it.
        run_checked(Command::new("cp").arg("-RHT").arg(from).arg(&to))?;
        run_checked(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(to))
    }

    /// Replaces a file with `NAME.gz`.
    pub(super) fn gzip(&self, name: &str) -> Result<()> {
        run_checked(Command::new("gzip").arg("--no-name").arg(self.path(name)))
    }

    /// Writes an archive that depends only on names, modes, contents and `time`.
    pub(super) fn tar(&self, archive: &Path, time: u64) -> Result<()> {
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.args(["--format=gnu", &format!("--mtime=@{time}"), "--file"]).arg(archive);
        run_checked(tar.args(self.entries()?).current_dir(&self.root))
    }

    /// Returns the sorted names in the root.
    pub(super) fn entries(&self) -> Result<Vec<OsString>> {
        let names = fs::read_dir(&self.root)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }

    /// Returns the sorted names of the regular files at any depth.
    pub(super) fn files(&self) -> Result<Vec<String>> {
        let arguments = ["-type", "f", "-printf", "%P\\n"];
        let found = output(Command::new("find").arg(&self.root).args(arguments))?;
        let mut names: Vec<_> = found.lines().map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    fn prepare(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        Ok(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_does_not_depend_on_when_its_files_were_written() {
        let directory = tempfile::tempdir().unwrap();
        let tree = FileTree::create(directory.path().join("tree")).unwrap();
        let archive = || {
            tree.tar(&directory.path().join("tar"), 7).unwrap();
            fs::read(directory.path().join("tar")).unwrap()
        };
        tree.write("a/b", "text").unwrap();
        let first = archive();
        fs::File::open(tree.path("a/b")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(archive() == first);
        tree.write("a/b", "other").unwrap();
        assert!(archive() != first);
    }
}
