//! Starts proxies. The harness runs them as it runs members.

use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, NetworkNamespace, Scrape, ports};
use std::path::Path;

/// A cluster of one member.
pub(crate) fn single() -> Cluster {
    Cluster::start(&ClusterConfig::loopback(1).flag("--bcrypt-cost=4"))
}

/// A proxy on a free port, not yet started.
pub(crate) fn prepare(command: &str, home: &Path, endpoints: &[String], flags: &[&str]) -> Member {
    let port = ports::free();
    let address = format!("127.0.0.1:{port}");
    let mut proxy = Member::new(&format!("{command}-{port}"), home, NetworkNamespace::Current);
    proxy.client_url = format!("http://{address}");
    proxy.arguments = vec![command.to_owned(), "start".to_owned()];
    proxy.set_flag("--listen-addr", &address);
    proxy.set_flag("--endpoints", &endpoints.join(","));
    if command == "grpc-proxy" {
        proxy.set_flag("--advertise-client-url", &address);
    }
    proxy.arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    proxy
}

pub(crate) fn start(mut proxy: Member) -> Member {
    proxy.start();
    let is_gateway = proxy.arguments[0] == "gateway";
    let line = if is_gateway { "ready to proxy client requests" } else { "started gRPC proxy" };
    proxy.process().wait_for_line(line);
    proxy
}

/// A gRPC proxy that has connected to all members.
pub(crate) fn grpc_proxy(cluster: &Cluster, flags: &[&str]) -> Member {
    let proxy = start(prepare("grpc-proxy", cluster.home.path(), &cluster.client_urls(), flags));
    wait_for_connections(&proxy, cluster.members.len());
    proxy
}

/// Waits until a gRPC proxy has made its four connections to so many members.
pub(crate) fn wait_for_connections(proxy: &Member, members: usize) {
    eventually("connections to the members", || {
        let lines = proxy.process().lines();
        let connections = lines.iter().filter(|line| line.contains("connected to endpoint"));
        (connections.count() >= 4 * members).then_some(())
    });
}

/// One of the metrics `etcd_grpc_proxy_…_total`.
pub(crate) fn proxy_metric(proxy: &Member, name: &str) -> f64 {
    Scrape::of(&format!("{}/proxy", proxy.client_url))
        .value(&format!("etcd_grpc_proxy_{name}_total"))
}

/// Waits until the running members have so many watchers, and returns the one with the most.
#[track_caller]
pub(crate) fn wait_for_watchers(cluster: &Cluster, expected: usize) -> usize {
    let watchers = |member: &Member| match member.is_started() {
        true => Scrape::of(&member.client_url).value("etcd_debugging_mvcc_watcher_total") as usize,
        false => 0,
    };
    eventually(&format!("{expected} watchers at the members"), || {
        let counts: Vec<usize> = cluster.members.iter().map(watchers).collect();
        let busiest = (0..counts.len()).max_by_key(|member| counts[*member]);
        busiest.filter(|_| counts.iter().sum::<usize>() == expected)
    })
}
