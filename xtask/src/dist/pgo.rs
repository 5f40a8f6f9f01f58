//! Profile-guided optimization: records what a server runs under load, for the compiler.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::file_tree::FileTree;
use crate::bench;
use crate::checkout::Checkout;
use crate::subprocess::{output, run_checked};

/// The benchmark's arguments for each run. The scenarios `requests`, `ordinary-day` and `kubernetes` are left out, so
/// that they can measure the result. The last run also has a backup and an audit log.
const TRAINING: [&str; 4] = [
    "--only=large-cluster --nodes=1000,5000",
    "--only=control-plane,watch,leases,large,compaction --keys=200000 --clients=300",
    "--only=etcds-tool --clients=20 --value-size=3000",
    "--only=control-plane --clients=4",
];

/// rustc's flags for a server that records a profile. A member ends by a signal and writes nothing at exit, so this
/// uses LLVM's continuous mode, which cannot profile values.
pub(super) const GENERATE_FLAGS: [&str; 3] =
    ["-Cprofile-generate", "-Cllvm-args=-runtime-counter-relocation", NO_VALUE_PROFILE];
const NO_VALUE_PROFILE: &str = "-Cllvm-args=-disable-vp";

/// rustc's flags for a build that uses `profile`.
pub(super) fn use_flags(profile: &Path) -> [String; 2] {
    [format!("-Cprofile-use={}", profile.display()), NO_VALUE_PROFILE.to_owned()]
}

/// `llvm-profdata`, of the compiler's version of LLVM.
pub(super) struct Profdata(PathBuf);

impl Profdata {
    /// Returns the toolchain's own, which rustup installs if it is missing. Without rustup there may be none.
    pub(super) fn provide() -> Result<Option<Profdata>> {
        let libraries = output(Command::new("rustc").arg("--print=target-libdir"))?;
        let path = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
        if !path.exists()
            && let Err(error) =
                run_checked(Command::new("rustup").args(["component", "add", "llvm-tools"]))
        {
            say!("No profile-guided optimization: that needs rustup's llvm-tools. {error:#}");
            return Ok(None);
        }
        Ok(Some(Profdata(path)))
    }

    /// Puts load on an instrumented server, and returns the path of its profile.
    pub(super) fn train(&self, checkout: &Checkout, server: &Path) -> Result<PathBuf> {
        let work = FileTree::create(checkout.target.join("pgo"))?;
        let counters = work.subtree("counters")?;
        for (run, arguments) in TRAINING.into_iter().enumerate() {
            say!("Training: {arguments}");
            let mut environment = BTreeMap::new();
            environment.insert("LLVM_PROFILE_FILE", counters.path("%p%c.profraw").into());
            if run + 1 == TRAINING.len() {
                let url = format!("file://{}", work.subtree("archive")?.root.display());
                environment.insert("ETCD_BACKUP_URL", url.into());
                environment.insert("ETCD_AUDIT_LOG", "/dev/null".into());
            }
            let words = arguments.split(' ').chain(["--runs=1", "--duration=3"]);
            bench::run_benchmark(
                checkout,
                Some(server),
                &Vec::from_iter(words.map(Into::into)),
                &environment,
            )?;
        }
        ensure!(!counters.entries()?.is_empty(), "the server has written no profile: use --no-pgo");
        let profile = work.path("etcd-server.profdata");
        // Functions that never ran are left out. Else a restore or an import would be optimized for size.
        let mut merge = Command::new(&self.0);
        run_checked(merge.args(["merge", "--sparse", "-o"]).arg(&profile).arg(&counters.root))?;
        Ok(profile)
    }
}
