//! Keeps the builder's directories out of the programs, whose panics, assertions and logs name source files.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::subprocess::output;

/// The directories with sources, each with the name that the programs have in its place.
///
/// Invariant: a directory comes after those that contain it, since the compilers take the last match.
pub(super) struct BuilderPaths(Vec<(PathBuf, &'static str)>);

impl BuilderPaths {
    pub(super) fn find(checkout: &Checkout) -> Result<BuilderPaths> {
        let cargo_home = env::var_os("CARGO_HOME").map(PathBuf::from);
        let cargo_home = cargo_home.or_else(|| Some(env::home_dir()?.join(".cargo")));
        let sysroot = output(Command::new("rustc").arg("--print=sysroot"))?;
        BuilderPaths::new(&[
            (&checkout.root, "."),
            (&checkout.target, "target"),
            (&cargo_home.context("neither CARGO_HOME nor HOME is set")?, "cargo"),
            // With rustup's component rust-src, rustc names the standard library's files there.
            (&Path::new(sysroot.trim()).join("lib/rustlib/src/rust"), "rust"),
        ])
    }

    fn new(directories: &[(&Path, &'static str)]) -> Result<BuilderPaths> {
        let mut sorted = Vec::new();
        for &(directory, name) in directories {
            let shown = directory.display().to_string();
            ensure!(
                !shown.contains(char::is_whitespace),
                "CFLAGS cannot name {shown}: it has a space"
            );
            // This drops a slash at the end.
            sorted.push((PathBuf::from_iter(directory.components()), name));
        }
        sorted.sort();
        Ok(BuilderPaths(sorted))
    }

    pub(super) fn rust_flags(&self) -> Vec<String> {
        self.flags("--remap-path-prefix")
    }

    /// The value of `CFLAGS` for the build scripts. It begins with the user's own.
    pub(super) fn c_flags(&self) -> String {
        let own = env::var("CFLAGS").into_iter();
        Vec::from_iter(own.chain(self.flags("-ffile-prefix-map"))).join(" ")
    }

    /// Fails if the stripped `program` names a file in one of the directories.
    pub(super) fn check(&self, program: &Path) -> Result<()> {
        let bytes = fs::read(program).with_context(|| format!("reading {}", program.display()))?;
        let text = String::from_utf8_lossy(&bytes);
        // A directory such as /src also occurs in other paths.
        let is_distinct = |directory: &&PathBuf| directory.parent() != Some(Path::new("/"));
        for directory in self.0.iter().map(|(directory, _)| directory).filter(is_distinct) {
            let prefix = format!("{}/", directory.display());
            let shown = program.display();
            ensure!(!text.contains(&prefix), "{shown} contains the builder's path {prefix}");
        }
        Ok(())
    }

    fn flags(&self, option: &str) -> Vec<String> {
        let flags = self.0.iter().map(|(from, to)| format!("{option}={}={to}", from.display()));
        flags.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subprocess::run_checked;

    #[test]
    fn a_program_is_refused_unless_it_was_compiled_with_the_flags() {
        let root = tempfile::tempdir().unwrap();
        let (root, target) = (root.path(), root.path().join("out/"));
        let paths =
            BuilderPaths::new(&[(&target, "target"), (root, "."), (Path::new("/out"), "other")]);
        let paths = paths.unwrap();
        let c_flags = Vec::from_iter(paths.c_flags().split_whitespace().map(str::to_owned));
        let program = root.join("program");
        fs::create_dir(&target).unwrap();
        for (compiler, file, text, flags) in [
            ("rustc", "a.rs", r#"fn main() { print!("{}", file!()) }"#, paths.rust_flags()),
            ("cc", "a.c", "#include <stdio.h>\nint main() { fputs(__FILE__, stdout); }", c_flags),
        ] {
            let source = target.join(file);
            fs::write(&source, text).unwrap();
            let mut compile = Command::new(compiler);
            run_checked(compile.arg(&source).arg("-o").arg(&program)).unwrap();
            let refusal = paths.check(&program).unwrap_err().to_string();
            assert!(refusal.contains("contains the builder's path"), "{refusal}");

            run_checked(compile.args(flags)).unwrap();
            paths.check(&program).unwrap();
            assert_eq!(output(&mut Command::new(&program)).unwrap(), format!("target/{file}"));
        }
    }
}
