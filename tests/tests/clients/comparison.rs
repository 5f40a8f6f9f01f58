//! Runs a job on both servers, or in a keyspace of this one.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::thread;

use etcd_tests::drivers::{Driver, Library};
use etcd_tests::process::server_program;
use etcd_tests::{Cluster, ClusterConfig, Release, keyspaces};

use super::neighbour::Neighbour;

/// The user of the drivers. Its password is its name.
pub(super) const USER: &str = "application";
const NEIGHBOUR: &str = "neighbour";
/// The neighbour's keyspace begins where the user's ends.
const TENANTS: [(&str, &str); 2] = [(USER, "/clusters/1/"), (NEIGHBOUR, "/clusters/10")];

/// What a test runs its job with.
#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) library: Library,
    pub(super) hosting: Hosting,
}

/// What the library has for itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hosting {
    WholeCluster,
    Keyspace,
    /// A keyspace, while the tenant of another one is busy.
    BesideNeighbour,
}

/// A case, and one of the two servers.
pub(super) struct Side {
    case: Case,
    server: PathBuf,
    neighbour: OnceLock<Neighbour>,
}

/// Runs a job on etcd and on this server at the same time, and returns the result that both must have.
/// A job that panics does so in a thread with the name of its server. etcd has no keyspaces, so a job
/// in one runs only here, and must meet the same assertions.
pub(super) fn compare<T: PartialEq + Debug + Send>(
    case: Case,
    job: impl Fn(&Side) -> T + Sync,
) -> T {
    Library::install_all();
    if case.hosting != Hosting::WholeCluster {
        let side = Side::new(case, server_program());
        let result = job(&side);
        if let Some(neighbour) = side.neighbour.into_inner() {
            neighbour.finish();
        }
        return result;
    }
    let servers = [("etcd", Release::V3_7.server()), ("this server", server_program())];
    let job = &job;
    let [etcd, ours] = thread::scope(|scope| {
        let threads = servers.map(|(name, server)| {
            let thread = thread::Builder::new().name(name.to_owned());
            thread.spawn_scoped(scope, move || job(&Side::new(case, server))).expect("a thread")
        });
        threads.map(|thread| thread.join().ok())
    });
    assert_eq!(etcd, ours, "etcd is on the left, and this server on the right");
    etcd.expect("the job has failed on both servers")
}

/// The driver's variables for a login.
pub(super) fn login(password: &str) -> [(&'static str, String); 2] {
    [("DRIVER_USER", USER.to_owned()), ("DRIVER_PASSWORD", password.to_owned())]
}

/// The driver's variables for mutual TLS.
pub(super) fn tls_files(ca: &Path, certificate: &Path, key: &Path) -> Vec<(&'static str, String)> {
    let files = [("DRIVER_CA", ca), ("DRIVER_CERTIFICATE", certificate), ("DRIVER_KEY", key)];
    files.map(|(variable, file)| (variable, file.display().to_string())).into()
}

impl Side {
    fn new(case: Case, server: PathBuf) -> Side {
        Side { case, server, neighbour: OnceLock::new() }
    }

    pub(super) fn has_keyspace(&self) -> bool {
        self.case.hosting != Hosting::WholeCluster
    }

    /// Configures a cluster without starting it.
    pub(super) fn prepare(&self, config: &ClusterConfig) -> Cluster {
        // eetcd asks for the status before it logs in, so it needs a certificate with a name.
        let needs_tls = self.has_keyspace() && self.case.library == Library::Eetcd;
        let config = if needs_tls { &config.clone().client_tls() } else { config };
        let mut cluster = Cluster::prepare(config);
        for member in &mut cluster.members {
            member.program = Some(self.server.clone());
        }
        cluster
    }

    /// Starts a cluster. If it gets keyspaces, the clients of its members act as the drivers' user.
    pub(super) fn start(&self, cluster: &mut Cluster) {
        if !self.has_keyspace() {
            return cluster.start_all();
        }
        // Not every library logs in again when a restart has ended its simple token.
        let key = cluster.home.path().join("jwt.key");
        std::fs::write(&key, [b'k'; 64]).expect("a file");
        let jwt = format!("jwt,sign-method=HS256,priv-key={},ttl=1h", key.display());
        for member in &mut cluster.members {
            member.arguments.extend(keyspaces::FLAGS.map(String::from));
            member.set_flag("--auth-token", &jwt);
        }
        cluster.start_all();
        let url = cluster.members[0].client_url.clone();
        keyspaces::host_blocking(&url, &TENANTS);
        let user = keyspaces::client(&url, USER);
        for member in &mut cluster.members {
            member.login = etcd_tests::Login::with_token(user.token().to_owned());
        }
        if self.case.hosting == Hosting::BesideNeighbour {
            self.neighbour
                .get_or_init(|| Neighbour::start(keyspaces::client(&url, NEIGHBOUR), user));
        }
    }

    /// Starts a driver, whose log is beside those of the members.
    pub(super) fn driver(
        &self,
        cluster: &Cluster,
        name: &str,
        variables: &[(&str, String)],
    ) -> Driver {
        Driver::start(
            self.case.library,
            variables,
            &cluster.home.path().join(format!("{name}.log")),
        )
    }

    /// Starts a driver, and connects it to all members.
    pub(super) fn connect(&self, cluster: &Cluster, name: &str) -> Driver {
        let mut variables = Vec::new();
        if self.has_keyspace() {
            variables.extend(login(USER));
        }
        if let Some(files) = &cluster.certificates {
            variables.extend(tls_files(&files.ca, &files.client, &files.client_key));
        }
        let mut driver = self.driver(cluster, name, &variables);
        driver.insist(&format!("connect {}", cluster.advertised_urls().join(" ")));
        driver
    }
}
