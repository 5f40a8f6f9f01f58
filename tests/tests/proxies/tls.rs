//! TLS on both sides of the gRPC proxy.

use super::setup::{grpc_proxy, prepare, single, start};
use etcd_test_certificates::{Authority, Side};
use etcd_tests::cluster::client_tls_flags;
use etcd_tests::{Certificates, Cluster, ClusterConfig, Etcdctl, Signal};
use std::fs::File;
use std::net::Ipv4Addr;
use std::process::Command;

#[test]
fn each_side_has_its_own_certificates_and_the_proxy_is_no_user() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1).client_tls());
    let home = cluster.home.path().to_owned();
    let inner = cluster.certificates.clone().unwrap();
    let outer = Certificates::new(&home.join("outer"), &[Ipv4Addr::LOCALHOST.into()]);
    let authority = Authority::new(&home, "proxies");
    let identity = authority.issue_to("proxy", "", Side::Client, &[]);
    cluster.members[0].set_flag("--trusted-ca-file", &authority.file().to_string_lossy());
    cluster.start_all();
    let endpoints = [cluster.members[0].advertised_url.replace("https://", "")];
    let trusting = |certificates: &Certificates| {
        let mut proxy = prepare("grpc-proxy", &home, &endpoints, &[]);
        proxy.arguments.extend(client_tls_flags(&outer).into_iter().skip(1));
        proxy.set_flag("--cacert", &certificates.ca.to_string_lossy());
        proxy.set_flag("--cert", &identity.certificate.to_string_lossy());
        proxy.set_flag("--key", &identity.key.to_string_lossy());
        proxy
    };
    let proxy = start(trusting(&inner));
    let etcdctl = Etcdctl::newest().with_endpoints(&[proxy.client_url.replace("http", "https")]);
    etcdctl.clone().with_certificate(&outer).succeed(&["put", "k", "v", "--dial-timeout=60s"]);
    etcdctl.with_authority(&outer).fail(&["get", "k", "--dial-timeout=1s", "--command-timeout=1s"]);
    assert!(proxy.client().status().is_err());
    start(trusting(&outer)).process().wait_for_line("cannot connect to endpoint");

    // A certificate with a name is refused at the start, and when it replaces the running one.
    authority.issue_to("proxy", "root", Side::Client, &[]);
    let mut named = trusting(&inner);
    named.start();
    named.process().wait_for_line("cert has non empty Common Name (root)");
    assert_eq!(named.take_process().wait_for_exit().code(), Some(1));
    cluster.members[0].stop(Signal::KILL);
    proxy.process().wait_for_line("cert has non empty Common Name (root)");
}

#[test]
fn auto_tls_generates_a_certificate_in_the_data_directory() {
    let cluster = single();
    let home = cluster.home.path().to_string_lossy();
    let proxy = grpc_proxy(&cluster, &["--auto-tls", "--data-dir", &home]);
    let etcdctl = Etcdctl::newest().with_endpoints(&[proxy.client_url.replace("http", "https")]);
    let authority = format!("--cacert={home}/fixtures/proxy/cert.pem");
    etcdctl.succeed(&["put", "k", "v", &authority, "--dial-timeout=60s"]);
}

#[test]
fn the_listener_refuses_revoked_certificates_and_other_cipher_suites() {
    let cluster = single();
    let home = cluster.home.path();
    let authority = Authority::new(home, "clients");
    let (own, list) = (authority.issue("proxy", &["127.0.0.1"]), home.join("list.crl"));
    std::fs::write(&list, authority.revocation_list(77)).unwrap();
    let mut proxy = prepare("grpc-proxy", home, &cluster.client_urls(), &[]);
    proxy.set_flag("--cert-file", &own.certificate.to_string_lossy());
    proxy.set_flag("--key-file", &own.key.to_string_lossy());
    proxy.set_flag("--trusted-ca-file", &authority.file().to_string_lossy());
    proxy.set_flag("--client-crl-file", &list.to_string_lossy());
    proxy.set_flag("--listen-cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384");
    proxy.set_flag("--tls-max-version", "TLS1.2");
    let proxy = start(proxy);
    let request = home.join("request");
    std::fs::write(&request, "GET /proxy/metrics HTTP/1.0\r\n\r\n").unwrap();
    let is_served = |serial, cipher| {
        let client = authority.issue_numbered("client", serial);
        let mut openssl = Command::new("openssl");
        openssl.args(["s_client", "-quiet", "-cipher", cipher, "-connect"]);
        openssl.arg(proxy.client_url.trim_start_matches("http://"));
        openssl.arg("-cert").arg(client.certificate).arg("-key").arg(client.key);
        let output = openssl.stdin(File::open(&request).unwrap()).output().unwrap();
        output.stdout.starts_with(b"HTTP/1.0 200")
    };
    assert!(is_served(76, "ECDHE-ECDSA-AES256-GCM-SHA384"));
    assert!(!is_served(77, "ECDHE-ECDSA-AES256-GCM-SHA384"));
    proxy.process().wait_for_line("certificate serial 4d revoked");
    assert!(!is_served(76, "ECDHE-ECDSA-AES128-GCM-SHA256"));
}
