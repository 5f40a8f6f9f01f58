//! A single member with TLS on its client and peer listeners.

use super::client::TlsClient;
use etcd_test_certificates::{Authority, Identity};
use etcd_tests::{Member, ports};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// A single member and the CA that it and its clients trust.
pub(crate) struct Server {
    pub(crate) member: Member,
    pub(crate) port: u16,
    pub(crate) peer_port: u16,
    pub(crate) trusted: Authority,
    pub(crate) identity: Identity,
    home: TempDir,
}

impl Server {
    /// Prepares a member with a certificate for clients and peers, without starting it.
    pub(crate) fn prepare() -> Server {
        let mut server = Server::without_certificates();
        for prefix in ["--", "--peer-"] {
            let (certificate, key) =
                (server.identity.certificate.clone(), server.identity.key.clone());
            server.set_file(&format!("{prefix}cert-file"), &certificate);
            server.set_file(&format!("{prefix}key-file"), &key);
        }
        server
    }

    /// Prepares a member with `https` URLs but no certificate flags.
    pub(crate) fn without_certificates() -> Server {
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary folder");
        let trusted = Authority::new(home.path(), "trusted");
        let identity = trusted.issue("member", &["127.0.0.1", "localhost"]);
        let mut member = Member::standalone(home.path());
        let (port, peer_port) = (ports::free(), ports::free());
        member.advertised_url = format!("https://127.0.0.1:{port}");
        member.peer_url = format!("https://127.0.0.1:{peer_port}");
        for (flag, value) in [
            ("--listen-client-urls", member.advertised_url.clone()),
            ("--advertise-client-urls", member.advertised_url.clone()),
            ("--listen-peer-urls", member.peer_url.clone()),
            ("--initial-advertise-peer-urls", member.peer_url.clone()),
            ("--initial-cluster", format!("alone={}", member.peer_url)),
        ] {
            member.set_flag(flag, &value);
        }
        Server { member, port, peer_port, trusted, identity, home }
    }

    /// Prepares a member with additional flags, and starts it.
    pub(crate) fn start(flags: &[&str]) -> Server {
        let mut server = Server::prepare();
        for flag in flags {
            let (flag, value) = flag.split_once('=').unwrap_or((flag, "true"));
            server.member.set_flag(flag, value);
        }
        server.serve();
        server
    }

    /// Starts the member and waits until it serves.
    pub(crate) fn serve(&mut self) {
        self.member.start();
        self.member.wait_until_ready();
    }

    pub(crate) fn set_file(&mut self, flag: &str, file: &Path) {
        self.member.set_flag(flag, &file.display().to_string());
    }

    /// Requires a certificate from the trusted CA on both listeners.
    pub(crate) fn require_client_certificates(&mut self) {
        let file = self.trusted.file();
        self.set_file("--trusted-ca-file", &file);
        self.set_file("--peer-trusted-ca-file", &file);
    }

    /// Creates a CA that the member does not trust.
    pub(crate) fn untrusted_authority(&self) -> Authority {
        Authority::new(self.home.path(), "strange")
    }

    /// Returns a path in the test's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// A client without a certificate.
    pub(crate) fn client(&self) -> TlsClient {
        TlsClient::trusting(&self.trusted)
    }

    /// A client with a certificate of the trusted authority.
    pub(crate) fn trusted_client(&self, name: &str) -> TlsClient {
        self.client().with_identity(&self.trusted.issue(name, &[]))
    }

    /// Whether the client listener accepts `client`. A rejection must be logged once with the
    /// client's address, and this server must also log `reason`.
    #[track_caller]
    pub(crate) fn accepts_client(&self, client: &TlsClient, reason: &str) -> bool {
        self.accepts(client, self.port, "client", reason)
    }

    /// Like [`Server::accepts_client`], for the peer listener.
    #[track_caller]
    pub(crate) fn accepts_peer(&self, client: &TlsClient, reason: &str) -> bool {
        self.accepts(client, self.peer_port, "peer", reason)
    }

    #[track_caller]
    fn accepts(&self, client: &TlsClient, port: u16, listener: &str, reason: &str) -> bool {
        let (address, response) = client.get_with_address(port, "/version");
        let Err(error) = response else { return true };
        let process = self.member.process();
        let line = process.wait_for_line(&format!("\"{address}\""));
        assert!(line.contains(&format!("rejected connection on {listener} endpoint")), "{line}");
        let has_reason = line.contains(reason) || !etcd_tests::process::server_is_ours();
        assert!(has_reason, "{reason:?} is not in {line}; the client saw {error}");
        // Provoke a later log line: once it appears, all earlier lines have been written.
        let (later, _) =
            TlsClient::insecure().with_alpn(&["nonsense"]).get_with_address(port, "/version");
        process.find_line(&format!("\"{later}\""), Duration::from_millis(300));
        let lines = process.lines();
        let logged = lines.iter().filter(|line| line.contains(&format!("\"{address}\""))).count();
        assert_eq!(logged, 1, "{address} must be logged once");
        false
    }

    /// Starts the member and checks that it logs `message` and exits with code 1.
    #[track_caller]
    pub(crate) fn fails_with(mut self, message: &str) {
        self.member.start();
        let mut process = self.member.take_process();
        process.wait_for_line(message);
        let status = process.wait_for_exit();
        assert_eq!(status.code(), Some(1));
    }
}
