//! Runs a job on both servers.

use std::fmt::Debug;
use std::path::PathBuf;
use std::thread;

use etcd_tests::drivers::{Driver, Library};
use etcd_tests::process::server_program;
use etcd_tests::{Cluster, ClusterConfig, Release};

/// A library, and one of the two servers.
pub(super) struct Side {
    library: Library,
    server: PathBuf,
}

/// Runs a job on etcd and on this server at the same time, and returns the result that both must have.
/// A job that panics does so in a thread with the name of its server.
pub(super) fn compare<T: PartialEq + Debug + Send>(
    library: Library,
    job: impl Fn(&Side) -> T + Sync,
) -> T {
    Library::install_all();
    let servers = [("etcd", Release::V3_7.server()), ("this server", server_program())];
    let job = &job;
    let [etcd, ours] = thread::scope(|scope| {
        let threads = servers.map(|(name, server)| {
            let thread = thread::Builder::new().name(name.to_owned());
            thread.spawn_scoped(scope, move || job(&Side { library, server })).expect("a thread")
        });
        threads.map(|thread| thread.join().ok())
    });
    assert_eq!(etcd, ours, "etcd is on the left, and this server on the right");
    etcd.expect("the job has failed on both servers")
}

impl Side {
    /// Configures a cluster without starting it.
    pub(super) fn prepare(&self, config: &ClusterConfig) -> Cluster {
        let mut cluster = Cluster::prepare(config);
        for member in &mut cluster.members {
            member.program = Some(self.server.clone());
        }
        cluster
    }

    /// Starts a driver, whose log is beside those of the members.
    pub(super) fn driver(
        &self,
        cluster: &Cluster,
        name: &str,
        variables: &[(&str, String)],
    ) -> Driver {
        Driver::start(self.library, variables, &cluster.home.path().join(format!("{name}.log")))
    }

    /// Starts a driver, and connects it to all members.
    pub(super) fn connect(&self, cluster: &Cluster, name: &str) -> Driver {
        let mut driver = self.driver(cluster, name, &[]);
        driver.insist(&format!("connect {}", cluster.advertised_urls().join(" ")));
        driver
    }
}
