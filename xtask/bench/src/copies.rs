//! Counts the bytes of the members' large copies, with a library that replaces `memcpy` and `memmove`.
//!
//! Go programs and static builds do not call the library, so their count stays 0.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// One counter for all members of a cluster.
#[derive(Clone)]
pub(crate) struct CopyCounter {
    library: PathBuf,
    file: PathBuf,
}

impl CopyCounter {
    /// Compiles the library and creates the counter's file in `directory`.
    pub(crate) fn create(directory: &Path) -> Result<CopyCounter> {
        let source = directory.join("copies.c");
        let counter =
            CopyCounter { library: directory.join("copies.so"), file: directory.join("copies") };
        fs::write(&source, include_str!("copies.c"))?;
        fs::write(&counter.file, 0_u64.to_ne_bytes())?;
        let mut compiler = Command::new("cc");
        // Without `-fno-builtin`, the compiler would turn the library's own copy into a `memmove`.
        compiler.args(["-O2", "-fno-builtin", "-shared", "-fPIC", "-o"]);
        let status = compiler.args([&counter.library, &source]).status().context("running cc")?;
        ensure!(status.success(), "the library that counts copies does not compile");
        Ok(counter)
    }

    /// Returns a command that runs the program with the library.
    pub(crate) fn preloaded(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env("LD_PRELOAD", &self.library).env("COPY_COUNTER", &self.file);
        command
    }

    /// The bytes copied so far.
    pub(crate) fn bytes(&self) -> Result<u64> {
        let bytes = fs::read(&self.file)?;
        Ok(u64::from_ne_bytes(*bytes.first_chunk().context("the counter's file is too short")?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_copies_are_counted() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let counter = CopyCounter::create(directory.path())?;
        let (source, program) = (directory.path().join("main.c"), directory.path().join("main"));
        let text = "#include <string.h>
            char from[10000] = {7}, to[10001];
            int main(void) {
                memcpy(to, from, 100);
                memcpy(to, from, 10000);
                memmove(to + 1, to, 5000);
                return to[1] != 7 || to[2] != 0;
            }";
        fs::write(&source, text)?;
        let mut compiler = Command::new("cc");
        assert!(
            compiler.args(["-fno-builtin", "-o"]).args([&program, &source]).status()?.success()
        );
        assert!(counter.preloaded(&program).status()?.success());
        assert_eq!(counter.bytes()?, 15_000);
        Ok(())
    }
}
