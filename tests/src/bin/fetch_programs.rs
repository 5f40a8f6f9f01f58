//! Builds or unpacks the Go programs that the tests run, while the network is reachable.

use etcd_tests::backup::{Azurite, S3Server, install_promtool};
use etcd_tests::random::usual_or_full;
use etcd_tests::{Etcdctl, Etcdutl, Release, golang};

fn main() {
    for release in [Release::V3_4, Release::V3_5, Release::V3_6, Release::V3_7] {
        release.server();
    }
    S3Server::install();
    install_promtool();
    if usual_or_full(false, true) {
        Azurite::install();
    }
    Etcdctl::debian();
    Etcdctl::newest();
    Etcdutl::newest();
    for name in ["contender", "honest", "reference", "steady", "workload"] {
        golang::build_in("3.7", &format!("./{name}"), &format!("{name}-3.7.5"));
    }
    golang::build("./x509_cases", "x509-cases");
}
