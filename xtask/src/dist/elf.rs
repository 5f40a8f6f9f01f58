//! What a program needs at run time, according to readelf.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::subprocess::output;

/// The headers of an ELF file of any architecture.
pub(super) struct Elf {
    text: String,
}

impl Elf {
    pub(super) fn read(file: &Path) -> Result<Elf> {
        let mut readelf = Command::new("readelf");
        readelf.args(["--wide", "--file-header", "--segments", "--dynamic"]);
        Ok(Elf { text: output(readelf.env("LC_ALL", "C").arg(file))? })
    }

    pub(super) fn machine(&self) -> &str {
        let line = self.text.lines().find_map(|line| line.trim().strip_prefix("Machine:"));
        line.unwrap_or_default().trim()
    }

    /// Whether it needs neither a dynamic loader nor a shared library.
    pub(super) fn is_static(&self) -> bool {
        !["program interpreter:", "Shared library:"].iter().any(|it| self.text.contains(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_program_is_not_static() {
        let elf = Elf::read(&std::env::current_exe().unwrap()).unwrap();
        assert!(!elf.is_static() && !elf.machine().is_empty());
    }
}
