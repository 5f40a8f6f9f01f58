//! Members reach each other over IPv6 zones, past addresses that drop packets, and through proxies.

use super::{PEER_PORT, server};
use etcd_tests::EtcOverride;
use etcd_tests::cluster::ADDRESSES;
use etcd_tests::{Cluster, ClusterConfig};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;

pub(super) fn namespaces(cluster: &Cluster) -> Vec<String> {
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    (0..3).map(|number| network.name(number).to_owned()).collect()
}

fn ip(namespace: &str, arguments: &str) {
    let status = Command::new("ip").args(["-n", namespace]).args(arguments.split(' ')).status();
    assert!(status.expect("iproute2 is installed").success(), "{arguments}");
}

/// Forms a cluster of members that advertise these hosts, by their number from 1.
pub(super) fn start_at(cluster: &mut Cluster, host: impl Fn(usize) -> String) {
    for (member, number) in cluster.members.iter_mut().zip(1..) {
        let scheme = if member.peer_url.starts_with("https:") { "https" } else { "http" };
        let url = format!("{scheme}://{}:{PEER_PORT}", host(number));
        member.set_flag("--listen-peer-urls", &format!("{scheme}://0.0.0.0:{PEER_PORT}"));
        member.set_flag("--initial-advertise-peer-urls", &url);
        member.peer_url = url;
    }
    let initial = cluster.initial_cluster();
    cluster.members.iter_mut().for_each(|member| member.set_flag("--initial-cluster", &initial));
    cluster.start_all();
}

#[test]
fn a_peer_url_may_have_an_ipv6_zone() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    for (namespace, number) in namespaces(&cluster).iter().zip(1..) {
        ip(namespace, &format!("address add fe80::{number}/64 dev eth0 nodad"));
    }
    start_at(&mut cluster, |number| format!("[fe80::{number}%25eth0]"));
}

#[test]
fn a_peer_is_reached_by_ipv4_while_ipv6_is_dropped() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let hosts = ADDRESSES.iter().zip(1..).map(|(ip, n)| format!("2001:db8::9 m{n}\n{ip} m{n}\n"));
    let hosts = hosts.collect::<Vec<_>>().concat();
    let mut overrides = Vec::new();
    for (namespace, number) in namespaces(&cluster).iter().zip(1..) {
        ip(namespace, &format!("address add 2001:db8::{number}/64 dev eth0 nodad"));
        ip(namespace, "neigh add 2001:db8::9 lladdr 02:00:00:00:00:09 dev eth0 nud permanent");
        let etc = EtcOverride::resolving_at(namespace, server::ADDRESS);
        std::fs::write(etc.0.join("hosts"), &hosts).expect("root may write there");
        overrides.push(etc);
    }
    start_at(&mut cluster, |number| format!("m{number}"));
}

/// Serves one `CONNECT` of the user `me` with the password `p@ss`.
fn tunnel(mut client: &TcpStream) -> io::Result<()> {
    let lines = BufReader::new(client).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    if !head.iter().any(|line| line == "Proxy-Authorization: Basic bWU6cEBzcw==") {
        return client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
    }
    let target = TcpStream::connect(head[0].split(' ').nth(1).unwrap_or_default())?;
    client.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n")?;
    thread::scope(|scope| {
        for (mut from, mut to) in [(client, &target), (&target, client)] {
            scope.spawn(move || {
                (io::copy(&mut from, &mut to), to.shutdown(std::net::Shutdown::Both))
            });
        }
    });
    Ok(())
}

fn check_proxy(config: &ClusterConfig, variable: &str) {
    let mut cluster = Cluster::prepare(config);
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    (0..3).for_each(|member| network.drop_inbound(member));
    let listener = TcpListener::bind((server::ADDRESS, 0)).expect("a port on the bridge");
    let url = format!("http://me:p%40ss@{}", listener.local_addr().expect("an address"));
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || tunnel(&client));
        }
    });
    for member in &mut cluster.members {
        member.environment.push((variable.to_owned(), url.clone()));
    }
    cluster.start_all();
}

#[test]
fn members_that_cannot_reach_each_other_use_a_proxy() {
    let config = ClusterConfig::namespaces().tls().flag("--peer-skip-client-san-verification");
    check_proxy(&config, "HTTPS_PROXY");
    // etcd sends plain requests to this proxy, which only makes tunnels.
    if etcd_tests::process::server_is_ours() {
        check_proxy(&ClusterConfig::namespaces(), "http_proxy");
    }
}

#[test]
fn a_dead_proxy_is_logged_and_no_proxy_avoids_it() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let proxy = ("HTTP_PROXY".to_owned(), format!("me:hidden@{}:3128", server::ADDRESS));
    let first = &mut cluster.members[0];
    first.environment.push(proxy.clone());
    first.start();
    first.process().wait_for_line("proxyconnect tcp");
    assert!(!first.take_process().lines().concat().contains("hidden"), "the password is logged");
    first.delete_data();
    for member in &mut cluster.members {
        let exception = ("NO_PROXY".to_owned(), format!("{}/24", server::ADDRESS));
        member.environment = vec![proxy.clone(), exception];
    }
    cluster.start_all();
}
