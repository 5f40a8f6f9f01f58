//! A cluster of server processes.

use crate::member::{Member, NetworkNamespace};
use crate::wait::eventually;
use crate::{Certificates, Network, ports};
use std::net::{IpAddr, Ipv4Addr};
use tempfile::{Builder, TempDir};

/// The members' addresses in network namespaces, as in `fixtures/etcd.conf`.
pub const ADDRESSES: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 0, 52, 13), Ipv4Addr::new(10, 0, 52, 14), Ipv4Addr::new(10, 0, 52, 6)];

/// The election timeout of a cluster with several members, unless its test asks for the default. It
/// outlasts the stalls of a busy machine. A leader that is killed or stopped is still replaced at once.
pub const LONG_ELECTION_TIMEOUT: &str = "--election-timeout=5000";

/// The home of a simulated cluster, in the directory of its run.
pub(crate) const SIMULATED_HOME: &str = "cluster";

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    size: usize,
    flags: Vec<String>,
    layout: Layout,
    security: Security,
    has_default_timeouts: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Layout {
    Loopback,
    Namespaces,
    /// Each member has a host of the simulation.
    Simulated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Security {
    Plain,
    /// Clients use mutual TLS; peers use no TLS.
    Clients,
    /// Clients and peers use mutual TLS.
    ClientsAndPeers,
}

impl ClusterConfig {
    /// Members on loopback, without TLS.
    pub fn loopback(size: usize) -> ClusterConfig {
        ClusterConfig {
            size,
            flags: Vec::new(),
            layout: Layout::Loopback,
            security: Security::Plain,
            has_default_timeouts: false,
        }
    }

    /// Three members, each in a network namespace of its own, without TLS.
    pub fn namespaces() -> ClusterConfig {
        ClusterConfig { layout: Layout::Namespaces, ..ClusterConfig::loopback(ADDRESSES.len()) }
    }

    /// Three members, each on a simulated host of its own, without TLS.
    pub(crate) fn simulated() -> ClusterConfig {
        ClusterConfig { layout: Layout::Simulated, ..ClusterConfig::loopback(ADDRESSES.len()) }
    }

    /// Sets the number of members.
    #[must_use]
    pub fn size(self, size: usize) -> ClusterConfig {
        ClusterConfig { size, ..self }
    }

    /// Keeps the default election timeout, for a test that waits for it or for a time that follows
    /// from it. Such a test must expect an election at any moment.
    #[must_use]
    pub fn default_timeouts(self) -> ClusterConfig {
        ClusterConfig { has_default_timeouts: true, ..self }
    }

    /// Adds a flag to every member.
    #[must_use]
    pub fn flag(mut self, flag: &str) -> ClusterConfig {
        self.flags.push(flag.to_owned());
        self
    }

    /// Enables mutual TLS for peers and clients. Members also serve clients without TLS on
    /// loopback.
    #[must_use]
    pub fn tls(self) -> ClusterConfig {
        ClusterConfig { security: Security::ClientsAndPeers, ..self }
    }

    /// Enables mutual TLS for clients only. The peer URLs, and therefore all ids, stay the same.
    #[must_use]
    pub fn client_tls(self) -> ClusterConfig {
        ClusterConfig { security: Security::Clients, ..self }
    }
}

impl Layout {
    /// `None` if the members share an address.
    fn own_address(self, member: usize) -> Option<Ipv4Addr> {
        match self {
            Layout::Loopback => None,
            Layout::Namespaces => Some(address(member)),
            Layout::Simulated => Some(simulated_address(member + 1)),
        }
    }
}

/// A running cluster. Dropping it kills the members. Its files are kept if the test fails.
pub struct Cluster {
    /// The members.
    pub members: Vec<Member>,
    /// The network, if the members run in namespaces.
    pub network: Option<Network>,
    /// The certificates, if the members use TLS.
    pub certificates: Option<Certificates>,
    /// A directory for the test's files.
    pub home: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until all members are ready.
    ///
    /// # Panics
    ///
    /// When a member does not become ready.
    #[track_caller]
    pub fn start(config: &ClusterConfig) -> Cluster {
        let mut cluster = Cluster::prepare(config);
        cluster.start_all();
        cluster
    }

    /// Configures a cluster without starting its members.
    ///
    /// # Panics
    ///
    /// When its files or its network cannot be made.
    pub fn prepare(config: &ClusterConfig) -> Cluster {
        let home = match config.layout {
            // The launcher owns the directory around it.
            Layout::Simulated => {
                Builder::new().prefix(SIMULATED_HOME).rand_bytes(0).disable_cleanup(true).tempdir()
            }
            Layout::Loopback | Layout::Namespaces => TempDir::with_prefix("etcd-test-"),
        };
        let home = home.expect("a temporary directory");
        let addresses: Vec<_> = (0..config.size).map(address).collect();
        let network = match config.layout {
            Layout::Loopback | Layout::Simulated => None,
            Layout::Namespaces => Some(Network::new(&addresses)),
        };
        let certificates = match config.security {
            Security::Plain => None,
            Security::Clients | Security::ClientsAndPeers => {
                let mut names = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
                names.extend(addresses.into_iter().map(IpAddr::from));
                Some(Certificates::new(&home.path().join("certificates"), &names))
            }
        };
        let members = (0..config.size).map(|number| {
            let namespace = match &network {
                None => NetworkNamespace::Current,
                Some(network) => NetworkNamespace::Named(network.name(number).to_owned()),
            };
            Member::new(&format!("m{}", number + 1), home.path(), namespace)
        });
        let members = members.collect();
        let mut cluster = Cluster { members, network, certificates, home };
        cluster.set_urls(config);
        cluster.set_arguments(config);
        cluster
    }

    fn set_urls(&mut self, config: &ClusterConfig) {
        let (peer_scheme, scheme) = match config.security {
            Security::Plain => ("http", "http"),
            Security::Clients => ("http", "https"),
            Security::ClientsAndPeers => ("https", "https"),
        };
        for (number, member) in self.members.iter_mut().enumerate() {
            if let Some(address) = config.layout.own_address(number) {
                member.peer_url = format!("{peer_scheme}://{address}:2380");
                member.advertised_url = format!("{scheme}://{address}:2379");
                member.client_url = match &self.certificates {
                    None => member.advertised_url.clone(),
                    Some(_) => "http://127.0.0.1:2379".to_owned(),
                };
            } else {
                member.peer_url = format!("{peer_scheme}://127.0.0.1:{}", ports::free());
                member.client_url = format!("http://127.0.0.1:{}", ports::free());
                member.advertised_url = match &self.certificates {
                    None => member.client_url.clone(),
                    Some(_) => format!("https://127.0.0.1:{}", ports::free()),
                };
            }
        }
    }

    fn set_arguments(&mut self, config: &ClusterConfig) {
        let initial_cluster = self.initial_cluster();
        let mut flags = config.flags.clone();
        if config.size > 1 && !config.has_default_timeouts {
            flags.insert(0, LONG_ELECTION_TIMEOUT.to_owned());
        }
        if let Some(certificates) = &self.certificates {
            flags.extend(client_tls_flags(certificates));
            if config.security == Security::ClientsAndPeers {
                flags.extend(peer_tls_flags(certificates));
            }
        }
        for member in &mut self.members {
            let mut listen = vec![member.advertised_url.clone()];
            // A thread that has entered a member's namespace reaches the member on loopback.
            let on_loopback = if self.network.is_some() {
                "http://127.0.0.1:2379".to_owned()
            } else {
                member.client_url.clone()
            };
            if !listen.contains(&on_loopback) {
                listen.push(on_loopback);
            }
            member.arguments = vec![
                format!("--name={}", member.name),
                format!("--data-dir={}", member.data_dir.display()),
                format!("--listen-client-urls={}", listen.join(",")),
                format!("--advertise-client-urls={}", member.advertised_url),
                format!("--listen-peer-urls={}", member.peer_url),
                format!("--initial-advertise-peer-urls={}", member.peer_url),
                format!("--initial-cluster={initial_cluster}"),
                "--initial-cluster-token=etcd-cluster".to_owned(),
            ];
            member.arguments.extend(flags.iter().cloned());
        }
    }

    /// The value of `--initial-cluster`.
    pub fn initial_cluster(&self) -> String {
        let entries = self.members.iter().map(|m| format!("{}={}", m.name, m.peer_url));
        entries.collect::<Vec<_>>().join(",")
    }

    /// Starts every stopped member and waits until all of them are ready.
    ///
    /// # Panics
    ///
    /// When a member does not become ready.
    #[track_caller]
    pub fn start_all(&mut self) {
        let stopped: Vec<usize> =
            (0..self.members.len()).filter(|&at| !self.members[at].is_started()).collect();
        for &at in &stopped {
            self.members[at].start();
        }
        for &at in &stopped {
            self.members[at].wait_until_ready();
        }
    }

    /// Waits until a member reports itself as leader, and returns its index in `members`.
    ///
    /// # Panics
    ///
    /// When none does in time.
    #[track_caller]
    pub fn leader(&self) -> usize {
        eventually("a leader", || {
            self.members
                .iter()
                .position(|member| member.is_started() && matches!(member.role(), Ok((_, true))))
        })
    }

    /// The members' client URLs without TLS.
    pub fn client_urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }

    /// The members' advertised client URLs.
    pub fn advertised_urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.advertised_url.clone()).collect()
    }

    /// Waits until every member has applied the same newest revision, and returns it.
    ///
    /// # Panics
    ///
    /// When the revisions do not converge.
    #[track_caller]
    pub fn wait_for_same_revision(&self) -> i64 {
        let clients: Vec<_> = self.members.iter().map(Member::client).collect();
        eventually("one revision on all members", || {
            let revisions: Result<Vec<i64>, _> = clients
                .iter()
                .map(|client| {
                    client.status().map(|status| status.header.unwrap_or_default().revision)
                })
                .collect();
            let revisions = revisions.ok()?;
            revisions.iter().all(|&revision| revision == revisions[0]).then(|| revisions[0])
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.home.disable_cleanup(true);
            eprintln!("logs and data: {}", self.home.path().display());
        }
    }
}

/// A member's address in its network namespace.
fn address(member: usize) -> Ipv4Addr {
    let host = u8::try_from(20 + member).expect("a small cluster");
    ADDRESSES.get(member).copied().unwrap_or(Ipv4Addr::new(10, 0, 52, host))
}

/// The address of a simulated host. Host 0 runs the clients, and the following ones a member each.
pub(crate) fn simulated_address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, u8::try_from(10 + host).expect("a small cluster"))
}

/// Flags that enable mutual TLS for clients.
pub fn client_tls_flags(certificates: &Certificates) -> [String; 4] {
    flags_with(certificates, "--", "--client-cert-auth=true")
}

/// Flags that enable mutual TLS for peers.
pub fn peer_tls_flags(certificates: &Certificates) -> [String; 4] {
    flags_with(certificates, "--peer-", "--peer-client-cert-auth=true")
}

fn flags_with(certificates: &Certificates, prefix: &str, cert_auth: &str) -> [String; 4] {
    [
        cert_auth.to_owned(),
        format!("{prefix}cert-file={}", certificates.server.display()),
        format!("{prefix}key-file={}", certificates.server_key.display()),
        format!("{prefix}trusted-ca-file={}", certificates.ca.display()),
    ]
}
