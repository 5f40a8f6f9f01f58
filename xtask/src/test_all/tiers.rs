//! `tests/tiers.yaml`: the tier of each test, and what it needs of the machine.

use anyhow::{Result, ensure};
use serde::Deserialize;

/// The file's path in the checkout.
pub(super) const FILE: &str = "tests/tiers.yaml";
/// Tells the harness which programs a test may use.
pub(super) const VARIABLE: &str = "ETCD_TEST_TIER";
/// Tells the harness whether the test is marked as one that preloads a library.
pub(super) const PRELOADS_VARIABLE: &str = "ETCD_TEST_PRELOADS";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Tier {
    /// The README's second command.
    Base,
    /// What CI runs beside it.
    Extended,
    /// What runs only at night.
    Full,
}

impl Tier {
    pub(super) fn name(self) -> &'static str {
        match self {
            Tier::Base => "base",
            Tier::Extended => "extended",
            Tier::Full => "full",
        }
    }
}

/// Tests that have the same need.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    /// The lowest tier that can run them.
    pub(super) tier: Tier,
    /// Completes the sentence "They need …".
    pub(super) needs: String,
    /// A shell command that succeeds in a test's namespaces if the machine meets the need.
    pub(super) probe: Option<String>,
    /// The group only takes time, and gives its tests no further programs.
    #[serde(default)]
    only_slow: bool,
    /// Its tests preload a library into this project's programs.
    #[serde(default)]
    preloads: bool,
    /// How their names start.
    pub(super) tests: Vec<String>,
}

impl Group {
    pub(super) fn contains(&self, test: &str) -> bool {
        self.tests.iter().any(|prefix| test.starts_with(prefix))
    }
}

/// The whole file.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct Tiers {
    pub(super) groups: Vec<Group>,
}

impl Tiers {
    /// Returns the highest tier among the test's groups.
    pub(super) fn of(&self, test: &str) -> Tier {
        let groups = self.groups.iter().filter(|group| group.contains(test));
        groups.map(|group| group.tier).max().unwrap_or(Tier::Base)
    }

    /// Returns the tier whose programs the test needs.
    pub(super) fn programs_of(&self, test: &str) -> Tier {
        let groups = self.groups.iter().filter(|group| !group.only_slow && group.contains(test));
        groups.map(|group| group.tier).max().unwrap_or(Tier::Base)
    }

    pub(super) fn preloads(&self, test: &str) -> bool {
        self.groups.iter().any(|group| group.preloads && group.contains(test))
    }

    /// Whether a test whose name starts so may need more than the base tier's programs.
    pub(super) fn may_need_programs(&self, start: &str) -> bool {
        let listed = self.groups.iter().flat_map(|group| &group.tests);
        let mut names =
            listed.map(String::as_str).filter(|it| it.starts_with(start)).chain([start]);
        names.any(|name| self.programs_of(name) > Tier::Base)
    }

    /// Fails if the file lists a test that has been renamed or removed.
    pub(super) fn check_prefixes(&self, all_tests: &[&str]) -> Result<()> {
        for prefix in self.groups.iter().flat_map(|group| &group.tests) {
            let is_used = all_tests.iter().any(|test| test.starts_with(prefix));
            ensure!(is_used, "{FILE} lists {prefix}, but no test has such a name");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "
        - {tier: full, needs: etcd 3.5, tests: ['takeover::old']}
        - {tier: extended, needs: etcd, tests: ['takeover::']}";

    #[test]
    fn a_test_is_in_the_highest_tier_that_lists_it_and_else_in_the_base() {
        let tiers: Tiers = serde_saphyr::from_str(TEXT).unwrap();
        let found = ["leases::expire", "takeover::new", "takeover::old"].map(|it| tiers.of(it));
        assert_eq!(found, [Tier::Base, Tier::Extended, Tier::Full]);
    }

    #[test]
    fn a_test_that_is_only_slow_needs_no_programs() {
        let slow =
            "\n        - {tier: full, needs: time, only_slow: true, tests: ['leases::long']}";
        let tiers: Tiers = serde_saphyr::from_str(&format!("{TEXT}{slow}")).unwrap();
        assert_eq!(tiers.of("leases::long"), Tier::Full);
        assert_eq!(tiers.programs_of("leases::long"), Tier::Base);
        let needs = ["leases", "take", "takeover::new"].map(|it| tiers.may_need_programs(it));
        assert_eq!(needs, [false, true, true]);
    }

    #[test]
    fn a_prefix_without_a_test_is_reported() {
        let tiers: Tiers = serde_saphyr::from_str(TEXT).unwrap();
        tiers.check_prefixes(&["takeover::old_member"]).unwrap();
        let error = tiers.check_prefixes(&["takeover::new"]).unwrap_err().to_string();
        assert!(error.contains("takeover::old"), "{error}");
    }
}
