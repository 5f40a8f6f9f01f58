//! The runs behind the published figures.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sha1::{Digest, Sha1};

use super::results::Results;
use crate::checkout::Checkout;
use crate::deploy_check::tools::{go_etcd, go_etcdctl, go_etcdutl};
use crate::subprocess::output;
use crate::{bench, cargo, dist};

/// In the target directory. It has the programs and the results.
const DIRECTORY: &str = "figures";

/// The benchmark's arguments for each run beside etcd. Each lasts long enough to give its published
/// percentiles a thousand samples. The templates state the durations.
const BESIDE_ETCD: [&str; 11] = [
    "--only=kubernetes --runs=3 --duration=10",
    "--only=idle,ordinary-day,control-plane,requests,watch,leases --runs=3 --duration=5",
    "--load=put, Go library --load=put, Go library, 16 clients --load=get by etcd's benchmark --load=get, Go library, 16 clients --runs=10 --duration=3",
    "--only=large-cluster --load=three members --nodes=1000 --go-client --runs=3 --duration=20",
    "--only=large-cluster --load=three members --nodes=1000 --go-client --kubernetes=1.38 --runs=3 --duration=20",
    "--only=large-cluster --load=three members --nodes=2500,10000,20000 --duration=300",
    "--only=large --runs=1 --duration=20",
    "--only=compaction --runs=1 --duration=5",
    "--only=size --pods=200000 --load=pod start --load=pod get --load=pod page --load=pod updates --duration=4",
    "--only=life --pods=20000 --load=hashkv --runs=3",
    "--only=shapes --load=logins --runs=3",
];

/// Only the rows that the page shows are measured.
const INTERFACES: &str = "--only=interfaces --runs=3 --duration=6";

/// This server runs with each of these sets of variables, beside itself without them. `$cluster` is a
/// directory that the members share.
const OPTIONS: [(&str, &str); 2] = [
    ("audit", "ETCD_AUDIT_LOG=$cluster/audit-$$.log"),
    ("backup", "ETCD_BACKUP_URL=file://$cluster/archive ETCD_BACKUP_KEY_FILE=${0%/*}/backup.key"),
];
const WITH_OPTIONS: &str = "--only=requests --load=put --runs=10 --duration=3";

const FAILOVERS: &str =
    "--faults=kill,stop,partition --leader-percent=100 --fault-ms=3000 --rounds=3";

/// Measures the server of [`unpack_server`].
pub(super) fn measure(
    checkout: &Checkout,
    server: &Path,
    kube_apiserver: &Path,
) -> Result<Results> {
    ensure!(rustix::process::geteuid().is_root(), "the failovers need root: run it with sudo");
    let kubernetes = output(Command::new(kube_apiserver).arg("--version"));
    let kubernetes = kubernetes.context("name the API server with --kube-apiserver PATH")?;
    let minor = kubernetes.split('.').nth(1).and_then(|minor| minor.parse().ok());
    ensure!(minor >= Some(38), "the figures need Kubernetes 1.38 or later, not {kubernetes}");
    let directory = checkout.target.join(DIRECTORY);
    let etcd = go_etcd(checkout)?;
    // The benchmark looks for etcd's tools beside etcd.
    go_etcdctl(checkout)?;
    go_etcdutl(checkout)?;
    let programs = Sha1::new_with_prefix(fs::read(server)?).chain_update(&kubernetes);
    let runs = Runs { checkout, kube_apiserver, directory: &directory, programs };

    let mut results = Results::default();
    results.facts.extend([
        ("release", version(server, "etcd-server")?),
        ("etcd", version(&etcd, "etcd")?),
        ("kubernetes", kubernetes.trim().replace(" v", " ")),
    ]);
    results.add_failovers(&runs.failovers(server)?, &runs.failovers(&etcd)?);
    let mut interfaces = flags(INTERFACES);
    interfaces.extend(published_interfaces().map(|row| format!("--load={row}")));
    for flags in [interfaces].into_iter().chain(BESIDE_ETCD.map(flags)) {
        results.add_benchmark(&runs.benchmark(server, &etcd, &flags)?, "")?;
    }
    fs::write(directory.join("backup.key"), "B".repeat(42) + "A=")?;
    for (name, variables) in OPTIONS {
        let script = directory.join(name);
        write_wrapper(&script, variables)?;
        let report = runs.benchmark(&script, server, &flags(WITH_OPTIONS))?;
        results.add_benchmark(&report, &format!(" with {name}"))?;
    }
    Ok(results)
}

/// Splits arguments into flags, whose values may have spaces.
fn flags(arguments: &str) -> Vec<String> {
    arguments.split("--").skip(1).map(|flag| format!("--{}", flag.trim_end())).collect()
}

/// The rows of the scenario `interfaces` that the page on performance shows.
fn published_interfaces() -> impl Iterator<Item = &'static str> {
    super::PERFORMANCE.lines().filter_map(|line| {
        let (_, first_figure) = line.split_once("{this; ")?;
        first_figure.split_once(": one; ").map(|(row, _)| row)
    })
}

struct Runs<'a> {
    checkout: &'a Checkout,
    kube_apiserver: &'a Path,
    directory: &'a Path,
    /// Identifies the measured programs, so that no result of another build is reused.
    programs: Sha1,
}

impl Runs<'_> {
    fn benchmark(&self, server: &Path, other: &Path, flags: &[String]) -> Result<String> {
        self.once(server, &flags.join(" "), || {
            let report = self.directory.join("report.json");
            let mut words = Vec::from_iter(flags.iter().map(OsString::from));
            for (flag, path) in [
                ("--against", other),
                ("--kube-apiserver", self.kube_apiserver),
                ("--json", &report),
            ] {
                words.extend([flag.into(), path.into()]);
            }
            bench::run_benchmark(self.checkout, Some(server), &words, &BTreeMap::new())?;
            Ok(fs::read_to_string(report)?)
        })
    }

    fn failovers(&self, server: &Path) -> Result<String> {
        self.once(server, FAILOVERS, || {
            let names = ["torture", "etcdctl"];
            let programs = cargo::build(&self.checkout.root, cargo::Profile::Dev, &names)?;
            let mut torture = Command::new(programs.join("torture"));
            output(torture.args(FAILOVERS.split(' ')).env("ETCD_SERVER", server))
        })
    }

    /// Keeps the result of a run, so that an interrupted command resumes.
    fn once(
        &self,
        server: &Path,
        arguments: &str,
        run: impl FnOnce() -> Result<String>,
    ) -> Result<String> {
        let name = format!("{} {arguments}", server.display());
        let digest = self.programs.clone().chain_update(&name).finalize();
        let file =
            self.directory.join(String::from_iter(digest.iter().map(|it| format!("{it:02x}"))));
        if let Ok(result) = fs::read_to_string(&file) {
            say!("Reusing {}: {arguments}", file.display());
            return Ok(result);
        }
        say!("Measuring {name}");
        let result = run()?;
        fs::write(file, &result)?;
        Ok(result)
    }
}

/// Unpacks the archive that `dist` has made, and returns the path of its server.
pub(super) fn unpack_server(checkout: &Checkout) -> Result<PathBuf> {
    dist::unpack(&checkout.target.join("dist"), &checkout.target.join(DIRECTORY))
}

fn version(program: &Path, name: &str) -> Result<String> {
    let text = output(Command::new(program).arg("--version"))?;
    let version = text.split_once(&format!("{name} Version: "));
    let version = version.and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(version.with_context(|| format!("{name} prints no version"))?.to_owned())
}

/// Writes a script that runs the server beside it with these variables.
fn write_wrapper(script: &Path, variables: &str) -> Result<()> {
    let text = format!(
        r#"#!/bin/sh
for flag; do
  case $flag in --data-dir=*) cluster=$(dirname "${{flag#*=}}"); mkdir -p "$cluster/archive" ;; esac
done
{variables} exec "${{0%/*}}/etcd" "$@"
"#
    );
    fs::write(script, text)?;
    Ok(fs::set_permissions(script, fs::Permissions::from_mode(0o755))?)
}
