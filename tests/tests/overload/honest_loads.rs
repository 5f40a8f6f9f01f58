//! What etcd serves in some amount of memory, a member serves with that as its limit.
//!
//! `go/3.7/honest` makes the loads. `ETCD_TEST_ROUNDS` runs so many at full size, from `ETCD_TEST_SEED` on.

use super::floods::take_peak_mib;
use etcd_tests::process::{command_without_etcd_env, server_is_ours};
use etcd_tests::{Certificates, Fixture, Release, golang, random};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

/// The least memory limit.
const MIN_MIB: usize = 128;

struct Load {
    flags: Vec<String>,
    member_flags: Vec<String>,
    has_tls: bool,
}

/// What the clients have reported, and the member's peak memory.
struct Run {
    has_passed: bool,
    report: String,
    peak_mib: usize,
}

#[test]
fn no_call_fails_that_etcd_serves_in_the_same_memory() {
    if !server_is_ours() {
        return;
    }
    let (clients, etcd) =
        (golang::build_in("3.7", "./honest", "honest-3.7.5"), Release::V3_7.server());
    let (rounds, percent) = match random::rounds(0) {
        0 => random::usual_or_full((3, 20), (10, 100)),
        rounds => (rounds, 100),
    };
    let (mut compared, mut failed) = (0, Vec::new());
    for seed in (random::given_seed().unwrap_or(1)..).take(rounds) {
        let load = Load::new(seed, percent);
        let theirs = load.run(&clients, Some(etcd.clone()), &[]);
        if !theirs.has_passed {
            println!("seed {seed}: etcd does not serve it\n{}", theirs.report);
            continue;
        }
        let limit = theirs.peak_mib.max(MIN_MIB);
        let ours = load.run(&clients, None, &[&format!("--memory-limit={limit}MiB")]);
        let (flags, report) = (load.flags.join(" "), &ours.report);
        println!("{flags}: etcd {} MiB, here {} MiB\n{report}", theirs.peak_mib, ours.peak_mib);
        compared += 1;
        failed.extend((!ours.has_passed || ours.peak_mib > limit).then_some(seed));
    }
    println!("{compared} of {rounds} loads compared");
    assert!(compared > 0 && failed.is_empty(), "failed seeds: {failed:?}");
}

impl Load {
    fn new(seed: u64, percent: usize) -> Load {
        let mut rng = StdRng::seed_from_u64(seed);
        let [has_tls, has_passwords, has_gzip, has_large_values] =
            [(); 4].map(|()| rng.random_ratio(1, 4));
        let max_value = if has_large_values { 10_000_000 } else { 1_500_000 };
        let flags = vec![
            format!("--seed={seed}"),
            format!("--percent={percent}"),
            format!("--passwords={has_passwords}"),
            format!("--gzip={has_gzip}"),
            format!("--max-value={max_value}"),
        ];
        let member_flags = vec![
            format!("--max-request-bytes={}", max_value + 72_864),
            "--bcrypt-cost=4".to_owned(),
            "--unsafe-no-fsync".to_owned(),
        ];
        Load { flags, member_flags, has_tls }
    }

    fn run(&self, clients: &Path, server: Option<PathBuf>, flags: &[&str]) -> Run {
        let fixture = Fixture::new();
        let mut member = fixture.member(flags);
        member.program = server;
        member.arguments.extend_from_slice(&self.member_flags);
        let mut url = member.client_url.clone();
        if self.has_tls {
            let files = Certificates::new(fixture.home(), &[Ipv4Addr::LOCALHOST.into()]);
            url = url.replace("http", "https");
            member.set_flag("--listen-client-urls", &url);
            member.set_flag("--advertise-client-urls", &url);
            member.set_flag("--cert-file", &files.server.display().to_string());
            member.set_flag("--key-file", &files.server_key.display().to_string());
        }
        member.start();
        member.wait_until_ready();
        let mut command = command_without_etcd_env(clients);
        let output = command.args(&self.flags).arg(format!("--endpoint={url}")).output();
        let output = output.expect("the clients start");
        Run {
            has_passed: output.status.success(),
            report: String::from_utf8_lossy(&output.stderr).into_owned(),
            peak_mib: take_peak_mib(&member),
        }
    }
}
