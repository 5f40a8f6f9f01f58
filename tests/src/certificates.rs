//! A CA with a server certificate and a client certificate, generated for each test.

use etcd_test_certificates::{Authority, Side};
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// PEM files of one authority.
#[derive(Debug, Clone)]
pub struct Certificates {
    /// The authority's certificate.
    pub ca: PathBuf,
    /// A certificate for all members, as server and as client.
    pub server: PathBuf,
    /// The private key of the server certificate.
    pub server_key: PathBuf,
    /// A certificate for clients only.
    pub client: PathBuf,
    /// The private key of the client certificate.
    pub client_key: PathBuf,
}

impl Certificates {
    /// Creates a CA in a directory. The server certificate is valid for `addresses`.
    ///
    /// # Panics
    ///
    /// When a certificate cannot be made or written.
    pub fn new(directory: &Path, addresses: &[IpAddr]) -> Certificates {
        fs::create_dir_all(directory).expect("a directory for certificates");
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        let authority = Authority::new(directory, "ca");
        let server = authority.issue_to("server", "etcd member", Side::Server, &addresses);
        let client = authority.issue_to("client", "etcd client", Side::Client, &[]);
        Certificates {
            ca: authority.file(),
            server: server.certificate,
            server_key: server.key,
            client: client.certificate,
            client_key: client.key,
        }
    }
}
