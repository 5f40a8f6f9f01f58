//! Members resolve the names of their peers as Go does.

use super::peers::{namespaces, start_at};
use super::server::{self, DOMAIN, Server};
use etcd_test_certificates::Authority;
use etcd_tests::EtcOverride;
use etcd_tests::cluster::ADDRESSES;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl};
use std::net::Ipv4Addr;

/// Gives all members the test's DNS server, and a hosts file with these lines for each member's address and
/// number.
fn resolving(cluster: &Cluster, lines: fn(Ipv4Addr, usize) -> String) -> Vec<EtcOverride> {
    let hosts: String = ADDRESSES.into_iter().zip(1..).map(|(ip, n)| lines(ip, n) + "\n").collect();
    let overrides = namespaces(cluster).into_iter().map(|namespace| {
        let etc = EtcOverride::resolving_at(&namespace, server::ADDRESS);
        std::fs::write(etc.0.join("hosts"), &hosts).expect("root may write there");
        etc
    });
    overrides.collect()
}

/// Gives all members one peer certificate with these names.
fn certify(cluster: &mut Cluster, names: &[&str]) -> Authority {
    let authority = Authority::new(cluster.home.path(), "peers");
    let identity = authority.issue("member", names);
    for member in &mut cluster.members {
        member.set_flag("--peer-trusted-ca-file", &authority.file().to_string_lossy());
        member.set_flag("--peer-cert-file", &identity.certificate.to_string_lossy());
        member.set_flag("--peer-key-file", &identity.key.to_string_lossy());
    }
    authority
}

fn check_wildcard(lines: fn(Ipv4Addr, usize) -> String) {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces().tls());
    let _server = Server::start(&[]);
    let _overrides = resolving(&cluster, lines);
    certify(&mut cluster, &[&format!("*.{DOMAIN}")]);
    start_at(&mut cluster, |number| format!("m{number}.{DOMAIN}"));
}

#[test]
fn a_wildcard_may_match_any_reverse_name_in_dns() {
    check_wildcard(|_, _| String::new());
}

#[test]
fn a_wildcard_may_match_any_name_in_the_hosts_file() {
    check_wildcard(|ip, n| format!("{ip} first{n}\n{ip} second{n} m{n}.{DOMAIN}"));
}

#[test]
fn a_name_with_a_final_dot_gets_all_its_lines_of_the_hosts_file() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&[]);
    // No member listens on the bridge.
    let _overrides =
        resolving(&cluster, |ip, n| format!("{} m{n}.file\n{ip} m{n}.file", server::ADDRESS));
    start_at(&mut cluster, |number| format!("m{number}.file."));
}

#[test]
fn the_search_goes_on_after_a_refusal() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&[]);
    let _overrides = resolving(&cluster, |_, _| String::new());
    start_at(&mut cluster, |number| format!("m{number}.cluster"));
}

#[test]
fn a_host_that_ends_in_a_number_is_verified_like_any_other() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces().tls());
    let _overrides = resolving(&cluster, |ip, n| format!("{ip} etcd.{n} other.{n}"));
    let authority = certify(&mut cluster, &["etcd.1", "etcd.2", "etcd.3"]);
    start_at(&mut cluster, |number| format!("etcd.{number}"));
    if server_is_ours() {
        let etcdctl = Etcdctl::ours().with_default_timeouts().inside(&namespaces(&cluster)[0]);
        let ca = format!("--cacert={}", authority.file().display());
        let error = etcdctl.fail(&["get", "k", "--endpoints=https://other.1:2380", &ca]);
        assert!(error.contains("valid for etcd.1, etcd.2, etcd.3, not other.1"), "{error}");
    }
}
