//! A platform to compile for, and the names of its tools.

use anyhow::Result;

use crate::cargo;

/// This machine's platform, or one that it cross-compiles for.
#[derive(Clone)]
pub(crate) struct Target {
    /// Rust's name, such as `x86_64-unknown-linux-gnu`.
    pub(crate) triple: String,
    pub(crate) is_host: bool,
}

impl Target {
    pub(crate) fn host() -> Result<Target> {
        Ok(Target { triple: cargo::host_target()?, is_host: true })
    }

    /// Linux with glibc on this processor.
    pub(crate) fn linux(cpu: &str) -> Target {
        let triple = format!("{cpu}-unknown-linux-gnu");
        Target { triple, is_host: cpu == std::env::consts::ARCH }
    }

    pub(crate) fn cpu(&self) -> &str {
        self.triple.split('-').next().unwrap_or_default()
    }

    /// Returns the command for a program of GCC or binutils.
    pub(crate) fn tool(&self, name: &str) -> String {
        if self.is_host { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.cpu()) }
    }
}
