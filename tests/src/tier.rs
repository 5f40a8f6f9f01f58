//! The tier that a test runs in, which limits the programs that it may use.

/// `tiers.yaml` assigns each test to one of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// Only this project's programs.
    Base,
    /// Also etcd 3.4 and 3.7, Go clients, promtool and SeaweedFS.
    Extended,
    /// Also etcd 3.5 and 3.6, Azurite, and client libraries in other languages.
    Full,
}

impl Tier {
    /// The tier that `cargo xtask test` has set. Plain `cargo test` may use all programs.
    pub fn current() -> Tier {
        match std::env::var("ETCD_TEST_TIER").as_deref() {
            Ok("base") => Tier::Base,
            Ok("extended") => Tier::Extended,
            _ => Tier::Full,
        }
    }

    /// Fails a test of a lower tier, even on a machine that happens to have the program.
    #[track_caller]
    pub(crate) fn require(self, program: &str) {
        let tier = format!("{self:?}").to_lowercase();
        assert!(
            Tier::current() >= self,
            "this test needs {program}: list it under the tier `{tier}` in tests/tiers.yaml"
        );
    }
}
