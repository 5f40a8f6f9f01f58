//! The releases of etcd whose data directories this project takes over.

use crate::programs::debian;
use crate::programs::golang;
use crate::tier::Tier;
use std::path::PathBuf;

/// A minor version of etcd, at the newest patch release that is available to the tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// Debian's 3.4.23.
    V3_4,
    /// 3.5.36.
    V3_5,
    /// 3.6.17.
    V3_6,
    /// 3.7.5.
    V3_7,
}

impl Release {
    /// Returns the releases that this test's tier has, the oldest first. Only the full tier builds
    /// 3.5 and 3.6.
    ///
    /// # Panics
    ///
    /// In the base tier, which has none.
    pub fn available() -> Vec<Release> {
        let all = [Release::V3_4, Release::V3_5, Release::V3_6, Release::V3_7];
        Tier::Extended.require("etcd");
        all.into_iter().filter(|release| release.tier() <= Tier::current()).collect()
    }

    fn tier(self) -> Tier {
        match self {
            Release::V3_4 | Release::V3_7 => Tier::Extended,
            Release::V3_5 | Release::V3_6 => Tier::Full,
        }
    }

    /// Returns the path of the release's server: Debian's package, or built once from Go modules.
    ///
    /// # Panics
    ///
    /// When the package or Go is missing, or the build fails.
    pub fn server(self) -> PathBuf {
        if self != Release::V3_4 {
            return self.build("server");
        }
        debian::unpack("etcd-server", "etcd", "etcdctl/3.4")
    }

    /// Builds one of its commands, `server`, `etcdctl` or `etcdutl`.
    pub(crate) fn build(self, command: &str) -> PathBuf {
        let (module, version) = match self {
            Release::V3_4 => panic!("etcd 3.4 is no Go module that could be built"),
            Release::V3_5 => ("3.5", "3.5.36"),
            Release::V3_6 => ("3.6", "3.6.17"),
            Release::V3_7 => ("3.7", "3.7.5"),
        };
        let name = if command == "server" { "etcd" } else { command };
        self.tier().require(&format!("{name} {version}"));
        let package = format!("go.etcd.io/etcd/{command}/v3");
        golang::build_in(module, &package, &format!("{name}-{version}"))
    }
}
