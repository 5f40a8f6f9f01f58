//! A member's command line, addresses and process ID.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// One member, as stored in `cluster.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) arguments: Vec<String>,
    /// The working directory. Relative paths in the arguments and the configuration start here.
    pub(crate) directory: PathBuf,
    /// The URL that xtask connects to.
    pub(crate) client_url: String,
    /// The client's TLS files, if `client_url` is https.
    pub(crate) identity: Option<Identity>,
    /// The addresses the member will listen at.
    pub(crate) listens: Vec<SocketAddr>,
    /// The file for stdout and stderr.
    pub(crate) log: PathBuf,
    /// The ID of the most recently started process; `None` after the member was stopped.
    pub(crate) process: Option<u32>,
}

/// A client's CA certificate, certificate and private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) authority: PathBuf,
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}
