//! The project's automation: every command that developers or CI run is `cargo xtask …`.

#[macro_use]
extern crate xtask_launcher;

mod process_stat;
mod subprocess;
mod left_out;
mod fetch;
mod native_config;
mod cargo;
mod target;
mod checkout;
mod rocksdb;
mod server_build;
mod timings;
mod debootstrap;
mod markdown;
mod tidy;
mod manual;
mod codegen;
mod dist;
mod deploy_check;
mod test_all;
mod bench;
mod figures;
mod profile;
mod test_program;
mod cluster;
mod fuzz;
mod compatibility;
mod upgrade;
mod suites;
mod readme_check;
mod release;

use std::io::Write;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use checkout::Checkout;

/// The project's own commands.
#[derive(Parser)]
#[command(bin_name = "cargo xtask", arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Build the server and run a cluster of it on this machine.
    ClusterUp(cluster::UpOptions),
    /// Show the members of the cluster.
    ClusterStatus,
    /// Kill a member with SIGKILL, to simulate a crash.
    ClusterKill {
        /// The member's number, from 1, or its name.
        member: String,
    },
    /// Restart a member; a running one is stopped gracefully first.
    ClusterRestart {
        /// The member's number, from 1, or its name.
        member: String,
    },
    /// Stop the cluster gracefully and keep its data.
    ClusterDown,
    /// Run the tests that need no other program; `--extended` and `--full` run the wider tiers.
    Test(test_all::Options),
    /// Check the workspace's layout and the style rules that the compiler does not enforce.
    Tidy,
    /// Generate etcd-proto's Rust code, and the manual's plots and lists of flags and metrics.
    Codegen(codegen::Options),
    /// Benchmark this server, optionally against another etcd (`--help` for more).
    #[command(disable_help_flag = true)]
    Bench {
        /// See `cargo xtask bench --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure what `dist` made beside etcd, and write the figures of the README and the manual.
    Figures(figures::Options),
    /// Profile the leader's CPU usage under one load, with perf.
    Profile(profile::Options),
    /// Compare this server with a real etcd on random operations (`--help` for more).
    #[command(disable_help_flag = true)]
    Parity {
        /// See `cargo xtask parity --help`; `--release` uses a release build of the server.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Check a cluster's guarantees under a random plan of faults (`--help` for more).
    #[command(disable_help_flag = true)]
    Torture {
        /// See `cargo xtask torture --help`; `--release` uses a release build of the server, and
        /// `--simulation` runs only the simulation of etcd-raft.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run whole clusters under one seed, with simulated threads, clocks, networks and disks (`--help` for more).
    #[command(disable_help_flag = true)]
    Simulate {
        /// See `cargo xtask simulate --help`; `--release` uses a release build of the server.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Compare this server with a real etcd in slow clusters, on unusual hosts, and in operators' routines (`--help` for more).
    #[command(disable_help_flag = true)]
    Sweep {
        /// See `cargo xtask sweep --help`; `--release` uses a release build of the server.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Fuzz requests and parsers.
    Fuzz(fuzz::Options),
    /// Check that the documented programs of the last release still work.
    Compatibility,
    /// Upgrade a cluster under load from the last release, and roll it back.
    Upgrade(upgrade::Options),
    /// Fetch and run Kubernetes' storage tests, etcd's robustness suite, and the tests of two clients.
    Suites(suites::Options),
    /// Test the contents of `deploy/`: manifests, image, unit, alerts, dashboard.
    DeployCheck(deploy_check::Options),
    /// Build the manual's site with mdBook, and check its links and those of the packages' pages.
    Manual,
    /// Run the manual's procedures as they are written; needs root.
    ManualCheck {
        /// A prebuilt server, with etcdctl and etcdutl in the same directory.
        #[arg(long)]
        server: Option<std::path::PathBuf>,
    },
    /// Make the packages: an archive, a Debian package, an OCI image, the chart, the manual's site and a bill of materials.
    Dist(dist::Options),
    /// Check the packages that `dist` made, and write a report beside them; needs root.
    Release,
    /// Run an hour of new simulated seeds, and tonight's share of the checks that `release` and the tiers leave out; needs root.
    Nightly {
        /// The night's number, from 1. By default the date chooses it.
        night: Option<usize>,
    },
    /// Install and run what `dist` made, the package in a fresh Debian.
    DistCheck(deploy_check::packages::Options),
    /// Run the README's two commands in a fresh Debian, as an ordinary user; needs root.
    ReadmeCheck(debootstrap::Debootstrap),
    /// Build the RocksDB library of this machine, if there is none yet.
    Rocksdb,
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "error: {error:#}");
            if error.is::<left_out::Unable>() { left_out::UNABLE.into() } else { ExitCode::FAILURE }
        }
    }
}

fn run(command: Command) -> Result<()> {
    let checkout = Checkout::find()?;
    match command {
        Command::ClusterUp(up) => cluster::up(&checkout, &up),
        Command::ClusterStatus => cluster::status(&checkout),
        Command::ClusterKill { member } => cluster::kill(&checkout, &member),
        Command::ClusterRestart { member } => cluster::restart(&checkout, &member),
        Command::ClusterDown => cluster::down(&checkout),
        Command::Test(options) => test_all::run(&checkout, &options),
        Command::Tidy => tidy::run(&checkout),
        Command::Codegen(options) => codegen::run(&checkout, &options),
        Command::Bench { arguments } => bench::run(&checkout, &arguments),
        Command::Figures(options) => figures::run(&checkout, &options),
        Command::Profile(options) => profile::run(&checkout, &options),
        Command::Parity { arguments } => test_program::run(&checkout, "parity", &arguments),
        Command::Torture { arguments } => test_program::torture(&checkout, &arguments),
        Command::Simulate { arguments } => test_program::run(&checkout, "simulate", &arguments),
        Command::Sweep { arguments } => test_program::run(&checkout, "sweep", &arguments),
        Command::Fuzz(options) => fuzz::run(&checkout, &options),
        Command::Compatibility => compatibility::run(&checkout),
        Command::Upgrade(options) => upgrade::run(&checkout, &options),
        Command::Suites(options) => suites::run(&checkout, &options),
        Command::DeployCheck(options) => deploy_check::run(&checkout, &options),
        Command::Manual => manual::run(&checkout),
        Command::ManualCheck { server } => deploy_check::run_manual(&checkout, server),
        Command::Release => release::run(&checkout),
        Command::Nightly { night } => release::run_nightly(&checkout, night),
        Command::Dist(options) => dist::run(&checkout, &options),
        Command::DistCheck(options) => deploy_check::packages::run(&checkout, &options),
        Command::ReadmeCheck(debian) => readme_check::run(&checkout, &debian),
        Command::Rocksdb => rocksdb::provide(&checkout),
    }
}
