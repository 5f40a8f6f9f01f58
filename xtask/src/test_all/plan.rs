//! Decides which tests a run has on this machine, and counts those that it leaves out.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use super::namespaces::Namespaces;
use super::programs::Test;
use super::tiers::{self, Tier, Tiers};
use crate::checkout::Checkout;
use crate::{left_out, subprocess};

const NAMESPACES: &str = "namespaces, which `unshare` cannot make here. A container needs --privileged. On Ubuntu, \
    `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0` allows them until the next boot";

/// Programs that most developers have, and a fresh machine does not. The base tier hides them.
const HIDDEN_PROGRAMS: [&str; 6] = ["curl", "go", "jq", "mkfs.ext4", "openssl", "python3"];
const HIDING_SCRIPT: &str = r#"#!/bin/sh
echo "this test needs ${0##*/}: list it under the tier \`extended\` in tests/tiers.yaml" >&2
exit 127
"#;

pub(super) struct Plan {
    pub(super) tiers: Tiers,
    selected: RangeInclusive<Tier>,
    namespaces: Namespaces,
    /// The indices of the groups whose probe has failed.
    unmet: Vec<usize>,
    /// The search path of the base tier's tests.
    base_path: OsString,
    /// A static server to test instead of the built one.
    server: Option<PathBuf>,
    /// The number of tests that belong to other runs, by reason.
    elsewhere: BTreeMap<String, usize>,
    /// The number of this run's tests that the machine cannot run, by reason.
    left_out: BTreeMap<String, usize>,
}

impl Plan {
    /// Reads the tiers, and probes the machine for the needs of the selected ones.
    pub(super) fn read(
        checkout: &Checkout,
        selected: RangeInclusive<Tier>,
        server: Option<PathBuf>,
    ) -> Result<Plan> {
        let text = fs::read_to_string(checkout.root.join(tiers::FILE)).context(tiers::FILE)?;
        let tiers: Tiers = serde_saphyr::from_str(&text).context(tiers::FILE)?;
        let namespaces = Namespaces::probe();
        // Outside of a namespace, a probe could change the machine.
        let fails = |probe: &String| {
            let mut shell = namespaces.isolate("sh");
            shell.args(["-c", probe]).current_dir(&checkout.root);
            !namespaces.are_available || subprocess::run_checked(&mut shell).is_err()
        };
        let groups = tiers.groups.iter().enumerate();
        let unmet = groups
            .filter(|(_, group)| group.tier <= *selected.end() && group.probe.iter().any(fails))
            .map(|(index, _)| index)
            .collect();
        let base_path = hide_programs(&checkout.target.join("hidden-programs"))?;
        let (elsewhere, left_out) = Default::default();
        Ok(Plan { tiers, selected, namespaces, unmet, base_path, server, elsewhere, left_out })
    }

    /// Says, before the build, what this machine cannot run.
    pub(super) fn print_unmet_needs(&self) {
        if !self.namespaces.are_available {
            say!("Left out: all cluster tests. They need {NAMESPACES}");
            return;
        }
        for group in self.unmet.iter().map(|index| &self.tiers.groups[*index]) {
            say!("Left out: {}*. They need {}", group.tests.join("*, "), group.needs);
        }
    }

    /// Whether the test is part of the run.
    pub(super) fn admit(&mut self, test: &Test<'_>) -> bool {
        let tier = self.tiers.of(&test.name);
        if !self.selected.contains(&tier) {
            let flag =
                if tier == Tier::Base { String::new() } else { format!(" --{}", tier.name()) };
            return count(&mut self.elsewhere, format!("`cargo xtask test{flag}` runs them"));
        }
        if self.server.is_some() && self.tiers.preloads(&test.name) {
            return count(&mut self.elsewhere, "They preload a library".to_owned());
        }
        if test.program.has_cluster_tests && !self.namespaces.are_available {
            return count(&mut self.left_out, format!("They need {NAMESPACES}"));
        }
        self.admit_check(&test.name)
    }

    /// Whether the machine meets the needs of the test or check with this name.
    pub(super) fn admit_check(&mut self, name: &str) -> bool {
        let mut unmet = self.unmet.iter().map(|index| &self.tiers.groups[*index]);
        match unmet.find(|group| group.contains(name)) {
            Some(group) => count(&mut self.left_out, format!("They need {}", group.needs)),
            None => true,
        }
    }

    /// Returns the command that runs a test with the programs of this tier.
    pub(super) fn command(&self, test: &Test<'_>, tier: Tier) -> Command {
        let mut command = test.command(self.namespaces);
        command.env(tiers::VARIABLE, tier.name());
        command.env(tiers::PRELOADS_VARIABLE, self.tiers.preloads(&test.name).to_string());
        command.envs(self.server.iter().map(|server| ("ETCD_SERVER", server)));
        command.envs((tier == Tier::Base).then_some(("PATH", &self.base_path)));
        command
    }

    pub(super) fn print_left_out(&self) -> Result<()> {
        self.elsewhere.iter().for_each(|(reason, count)| say!("Left out: {count} tests. {reason}"));
        let mut counts = self.left_out.iter();
        counts.try_for_each(|(reason, count)| left_out::note(&format!("{count} tests. {reason}")))
    }
}

/// Counts a test that is not admitted, and returns `false`.
fn count(counts: &mut BTreeMap<String, usize>, reason: String) -> bool {
    *counts.entry(reason).or_default() += 1;
    false
}

/// Returns a search path on which each of the [`HIDDEN_PROGRAMS`] fails.
fn hide_programs(directory: &Path) -> Result<OsString> {
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    for script in HIDDEN_PROGRAMS.map(|name| directory.join(name)) {
        fs::write(&script, HIDING_SCRIPT)?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))?;
    }
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths([directory.to_owned()].into_iter().chain(env::split_paths(&path)))?)
}
