//! A fixture for tests that configure their members themselves.

use crate::Member;
use std::path::Path;
use tempfile::TempDir;

/// A temporary directory.
pub struct Fixture {
    home: TempDir,
}

impl Fixture {
    /// Creates an empty directory.
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> Fixture {
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
        Fixture { home }
    }

    /// The directory, which is deleted on drop.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Configures a single-member cluster with these flags.
    pub fn member(&self, flags: &[&str]) -> Member {
        let mut member = Member::standalone(self.home());
        member.arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        member
    }

    /// Starts a single-member cluster with these flags and waits until it is ready.
    pub fn start(&self, flags: &[&str]) -> Member {
        let mut member = self.member(flags);
        member.start();
        member.wait_until_ready();
        member
    }
}
