//! Loads `data/etcd.conf`, the unmodified environment file of one member of a TLS cluster.

use expect_test::expect;

use crate::{load, outcome, warnings, with_file};

const CONFIG: &str = include_str!("data/etcd.conf");

#[test]
fn the_file_is_loaded() {
    expect![[r#"
        advertise-client-urls: ["https://10.0.52.13:2379"]
        client-transport-security.cert-file: "/opt/etcd/ssl/server.pem"
        client-transport-security.client-cert-auth: true
        client-transport-security.key-file: "/opt/etcd/ssl/server-key.pem"
        client-transport-security.trusted-ca-file: "/opt/etcd/ssl/ca.pem"
        data-dir: "/var/lib/etcd/default.etcd"
        initial-advertise-peer-urls: ["https://10.0.52.13:2380"]
        initial-cluster: "etcd01=https://10.0.52.13:2380,etcd02=https://10.0.52.14:2380,etcd03=https://10.0.52.6:2380"
        listen-client-urls: ["http://127.0.0.1:2379","https://10.0.52.13:2379"]
        listen-peer-urls: ["https://10.0.52.13:2380"]
        name: "etcd01"
        peer-transport-security.cert-file: "/opt/etcd/ssl/server.pem"
        peer-transport-security.client-cert-auth: true
        peer-transport-security.key-file: "/opt/etcd/ssl/server-key.pem"
        peer-transport-security.trusted-ca-file: "/opt/etcd/ssl/ca.pem"
    "#]].assert_eq(&with_file(CONFIG, outcome, &[], &[]));
}

#[test]
fn the_file_causes_only_the_expected_warnings() {
    expect![[r#"
        Info: loaded the configuration file; etcd's other flags and variables are ignored path=FILE
        Warn: gRPC and HTTP share the client listeners
        Warn: the scheme is http, so that the certificate is not used on this listener side=client url=http://127.0.0.1:2379
        Warn: the scheme is http, so that no certificate is asked for on this listener side=client url=http://127.0.0.1:2379
    "#]].assert_eq(&with_file(CONFIG, warnings, &[], &[]));
}

#[test]
fn the_same_values_as_environment_variables_give_the_same_configuration() {
    let variables: Vec<(&str, &str)> = CONFIG
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name, value.trim_matches('"')))
        .collect();
    assert_eq!(variables.len(), 17);
    assert_eq!(outcome(load(&[], &variables)), with_file(CONFIG, outcome, &[], &[]));
}
