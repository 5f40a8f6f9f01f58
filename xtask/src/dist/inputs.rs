//! A digest of all that goes into the programs. Their profile differs from build to build, so `dist` builds them
//! again only if this digest has changed.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use sha1::{Digest, Sha1};

use crate::subprocess::output;

/// The files and directories that a build reads.
pub(super) const PATHS: [&str; 7] = [
    "Cargo.toml",
    "Cargo.lock",
    ".cargo",
    "crates",
    "xtask/src/dist/builder_paths.rs",
    "xtask/src/dist/pgo.rs",
    "xtask/src/dist/programs.rs",
];

/// Returns the digest of the sources in `root`, and of the `settings` of the build.
pub(super) fn digest(root: &Path, settings: &str) -> Result<String> {
    let mut find = Command::new("find");
    let found = output(find.current_dir(root).args(PATHS).args(["-xtype", "f", "-print0"]))?;
    let mut paths = Vec::from_iter(found.split_terminator('\0').filter(|it| is_compiled(it)));
    paths.sort_unstable();
    let mut hash = Sha1::new_with_prefix(settings);
    for path in paths {
        let bytes = fs::read(root.join(path)).with_context(|| format!("reading {path}"))?;
        hash.update(format!("\0{path}\0{}\0", bytes.len()));
        hash.update(bytes);
    }
    Ok(String::from_iter(hash.finalize().iter().map(|byte| format!("{byte:02x}"))))
}

/// Only rustdoc includes the crates' pages.
fn is_compiled(path: &str) -> bool {
    match Vec::from_iter(path.split('/'))[..] {
        ["crates", _, "tests" | "examples", ..] => false,
        ["crates", page] | ["crates", _, page] => !page.ends_with(".md"),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_and_settings_change_the_digest_but_pages_and_tests_do_not() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let file = root.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        };
        let now = |settings| digest(root.path(), settings).unwrap();
        let files = ["crates/a/src/lib.rs", ".cargo/static.toml", "crates/a/src/help.md"];
        let files = PATHS.into_iter().filter(|it| !["crates", ".cargo"].contains(it)).chain(files);
        files.clone().for_each(|name| write(name, "one"));
        let first = now("");
        for name in ["README.md", "crates/README.md", "crates/a/README.md", "crates/a/tests/b.rs"] {
            write(name, "new");
            assert_eq!(now(""), first, "{name}");
        }
        for name in files {
            write(name, "two");
            assert_ne!(now(""), first, "{name}");
            write(name, "one");
        }
        assert_eq!(now(""), first);
        assert_ne!(now("another compiler"), first);
    }
}
