//! The topology of a cluster: its number of members, ports and TLS mode.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Existing data is reused only by a cluster with the same topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Topology {
    /// Members on loopback.
    Local { members: u16, base_port: u16, security: Security },
    /// One member per configuration file.
    Files(Vec<PathBuf>),
}

/// Whether clients and peers use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Security {
    Plain,
    Tls,
}

impl std::fmt::Display for Topology {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Topology::Local { members, base_port, security } => {
                let security = match security {
                    Security::Plain => "without TLS",
                    Security::Tls => "with TLS",
                };
                let members = match members {
                    1 => "1 member".to_owned(),
                    count => format!("{count} members"),
                };
                write!(f, "{members} from port {base_port} on, {security}")
            }
            Topology::Files(files) => {
                let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
                write!(f, "members configured by {}", files.join(", "))
            }
        }
    }
}
