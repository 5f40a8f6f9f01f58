//! What a program or a library needs at run time, according to readelf.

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
        readelf.args(["--wide", "--file-header", "--segments", "--dynamic", "--version-info"]);
        Ok(Elf { text: output(readelf.env("LC_ALL", "C").arg(file))? })
    }

    pub(super) fn machine(&self) -> &str {
        self.values("Machine:", '\n').next().unwrap_or_default()
    }

    /// The absolute path of the dynamic loader.
    pub(super) fn interpreter(&self) -> Option<&str> {
        self.values("program interpreter:", ']').next()
    }

    pub(super) fn libraries(&self) -> impl Iterator<Item = &str> {
        self.values("Shared library: [", ']')
    }

    /// The `N` of the oldest glibc 2.N that has all symbols.
    pub(super) fn glibc_minor(&self) -> Option<u32> {
        let versions = self.values("Name: GLIBC_2.", ' ');
        versions.filter_map(|version| version.split('.').next()?.parse().ok()).max()
    }

    fn values(&self, start: &'static str, end: char) -> impl Iterator<Item = &str> {
        self.text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_program_needs_glibc_and_its_loader() {
        let elf = Elf::read(&std::env::current_exe().unwrap()).unwrap();
        assert!(elf.libraries().any(|name| name == "libc.so.6"));
        assert!(Path::new(elf.interpreter().unwrap()).is_file());
        assert!(elf.glibc_minor() >= Some(17));
    }
}
