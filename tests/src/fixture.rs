//! A fixture for tests that configure their members themselves.

use crate::{Member, ServerLock};
use std::path::Path;
use tempfile::TempDir;

/// A temporary directory, and the lock on running servers.
pub struct Fixture {
    home: TempDir,
    _server_lock: ServerLock,
}

impl Fixture {
    /// Waits for the lock and creates an empty directory.
    #[expect(clippy::new_without_default, reason = "it waits for the lock")]
    pub fn new() -> Fixture {
        let server_lock = ServerLock::take();
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
        Fixture { home, _server_lock: server_lock }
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
