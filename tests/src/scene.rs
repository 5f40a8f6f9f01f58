//! A fixture for tests that configure their members themselves.

use crate::{Member, Turn};
use std::path::Path;
use tempfile::TempDir;

/// A temporary directory, and the lock on running servers.
pub struct Scene {
    home: TempDir,
    _turn: Turn,
}

impl Scene {
    /// Waits for the lock and creates an empty directory.
    #[expect(clippy::new_without_default, reason = "it waits for its turn")]
    pub fn new() -> Scene {
        let turn = Turn::take();
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
        Scene { home, _turn: turn }
    }

    /// The directory, which is deleted on drop.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Configures a single-member cluster with these flags.
    pub fn member(&self, flags: &[&str]) -> Member {
        let mut member = Member::alone(self.home());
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
