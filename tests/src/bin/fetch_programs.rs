//! Builds or unpacks the programs that the tests of a tier run, while the network is reachable.

use etcd_tests::backup::{Azurite, S3Server, install_promtool};
use etcd_tests::drivers::Library;
use etcd_tests::tier::Tier;
use etcd_tests::{Etcdctl, Etcdutl, Release, golang};

fn main() {
    for release in Release::available() {
        release.server();
    }
    S3Server::install();
    install_promtool();
    if Tier::current() == Tier::Full {
        Azurite::install();
        Library::install_all();
    }
    Etcdctl::debian();
    Etcdctl::newest();
    Etcdutl::newest();
    for name in ["contender", "honest", "reference", "steady", "workload"] {
        golang::build_in("3.7", &format!("./{name}"), &format!("{name}-3.7.5"));
    }
    golang::build("./x509_cases", "x509-cases");
}
