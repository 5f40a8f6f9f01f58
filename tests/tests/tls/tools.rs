//! The certificates that common tools make (`scripts/certificates.sh`) work for peers and clients.

use etcd_tests::process::command_without_etcd_env;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl};

/// The recipes that need only openssl. `ETCD_TEST_RECIPES` selects others.
const RECIPES: &str = "openssl-defaults openssl-any-usage-and-policies openssl-without-ca \
                       openssl-intermediate like-cert-manager";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/certificates.sh");

#[test]
fn a_cluster_runs_on_the_certificates_of_each_recipe() {
    let recipes = std::env::var("ETCD_TEST_RECIPES").unwrap_or_else(|_| RECIPES.to_owned());
    for recipe in recipes.split_whitespace() {
        eprintln!("recipe {recipe}");
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).tls());
        let files = cluster.certificates.clone().expect("the cluster uses TLS");
        let mut script = command_without_etcd_env("unshare");
        script.args(["--net", "sh", SCRIPT, recipe]).current_dir(&cluster.home);
        let output = script.output().expect("unshare is installed");
        assert!(output.status.success(), "{output:?}");
        for (made, used) in [
            ("ca.pem", &files.ca),
            ("member.pem", &files.server),
            ("member-key.pem", &files.server_key),
            ("client.pem", &files.client),
            ("client-key.pem", &files.client_key),
        ] {
            std::fs::copy(cluster.home.path().join(made), used).expect("the recipe makes it");
        }
        cluster.members[0].set_flag("--tls-max-version", "TLS1.2");
        cluster.start_all();
        for url in cluster.advertised_urls() {
            let etcdctl = Etcdctl::debian().with_endpoints(&[url]).with_certificate(&files);
            etcdctl.succeed(&["--command-timeout=60s", "get", "--consistency=s", "key"]);
        }
    }
}
