//! Gives a network namespace its own resolver configuration.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

/// A directory whose files override those of `/etc` in a network namespace.
pub struct EtcOverride(pub PathBuf);

impl EtcOverride {
    /// Makes the processes of `namespace` resolve names through `server`.
    pub fn resolving_at(namespace: &str, server: Ipv4Addr) -> EtcOverride {
        let directory = Path::new("/etc/netns").join(namespace);
        fs::create_dir_all(&directory).expect("root may write there");
        let lines =
            format!("nameserver {server}\nsearch other.test test\noptions timeout:1 attempts:2\n");
        fs::write(directory.join("resolv.conf"), lines).expect("root may write there");
        EtcOverride(directory)
    }
}

impl Drop for EtcOverride {
    fn drop(&mut self) {
        // Leftover files are harmless once the namespace is gone.
        let _ = fs::remove_dir_all(&self.0);
    }
}
