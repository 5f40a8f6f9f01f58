//! The proxies and etcdctl find members by SRV records.

use super::server::{self, Server};
use etcd_tests::EtcOverride;
use etcd_tests::cluster::ADDRESSES;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, NetworkNamespace, Signal, http_client};

#[test]
fn the_gateway_uses_only_records_that_it_may_trust() {
    let cluster = Cluster::start(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-client._tcp", "_etcd-client-ssl-blue._tcp"]);
    let namespace = cluster.network.as_ref().expect("the plan has namespaces").name(0);
    let _override = EtcOverride::resolving_at(namespace, server::ADDRESS);
    let inside = NetworkNamespace::Named(namespace.to_owned());
    let mut gateway = Member::new("gateway", cluster.home.path(), inside);
    let address = format!("{}:23790", ADDRESSES[0]);
    let authority = etcd_test_certificates::Authority::new(cluster.home.path(), "clients").file();
    gateway.arguments = ["gateway", "start", "--endpoints="].map(str::to_owned).into();
    gateway.set_flag("--listen-addr", &address);
    gateway.set_flag("--discovery-srv", server::DOMAIN);
    gateway.set_flag("--trusted-ca-file", &authority.to_string_lossy());
    // All records name ports without TLS.
    for name in ["blue", ""] {
        gateway.set_flag("--discovery-srv-name", name);
        gateway.start();
        gateway.take_process().wait_for_line("no endpoints found");
    }
    gateway.set_flag("--insecure-discovery", "true");
    gateway.start();
    gateway.process().wait_for_line("ready to proxy client requests");
    let version = http_client::request("GET", &format!("http://{address}/version"), &[]);
    assert_eq!(version.expect("a response").status, 200);
    gateway.process().signal(Signal::TERM);
    assert!(gateway.take_process().wait_for_exit().success());
}

#[test]
fn the_grpc_proxy_and_etcdctl_find_members_by_a_short_name() {
    let cluster = Cluster::start(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-client-blue._tcp"]);
    let namespace = cluster.network.as_ref().expect("the plan has namespaces").name(0);
    let _override = EtcOverride::resolving_at(namespace, server::ADDRESS);
    let inside = NetworkNamespace::Named(namespace.to_owned());
    let mut proxy = Member::new("proxy", cluster.home.path(), inside);
    let address = format!("{}:23790", ADDRESSES[0]);
    proxy.client_url = format!("http://{address}");
    proxy.arguments = ["grpc-proxy", "start", "--endpoints="].map(str::to_owned).into();
    proxy.set_flag("--listen-addr", &address);
    let flags = ["--discovery-srv=cluster", "--discovery-srv-name=blue", "--insecure-discovery"];
    for (flag, error) in flags.into_iter().zip(["dns lookup errors", "no endpoints found"]) {
        proxy.arguments.push(flag.to_owned());
        proxy.start();
        proxy.take_process().wait_for_line(error);
    }
    proxy.arguments.push(flags[2].to_owned());
    proxy.start();
    eventually("a put", || proxy.client().put("k", "v").ok());

    let etcdctl = Etcdctl::ours().inside(namespace);
    let get = ["get", "k"];
    assert_eq!(etcdctl.succeed(&[&get[..], &flags].concat()), "k\nv\n");
    let error = etcdctl.fail(&["get", "k", flags[0]]);
    assert!(
        error.contains("dns lookup errors: lookup _etcd-client-ssl._tcp.cluster: no such host and"),
        "{error}"
    );
}
