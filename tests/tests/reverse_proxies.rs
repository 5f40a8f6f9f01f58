//! Members whose peer URLs lead through a reverse proxy.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use etcd_tests::peer_proxies::{PeerProxies, Traffic};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape, Signal};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// Starts three members that reach each other only by HTTP/1.1 and its upgrades.
fn behind_http1_proxies(config: &ClusterConfig) -> (Cluster, PeerProxies) {
    let mut cluster = Cluster::prepare(config);
    let proxies = PeerProxies::start(&mut cluster);
    (0..3).for_each(|member| proxies.set(member, Traffic::Http1Only));
    cluster.start_all();
    (cluster, proxies)
}

#[test]
fn a_follower_forwards_calls_through_an_http1_proxy() {
    let (cluster, _proxies) = behind_http1_proxies(&ClusterConfig::loopback(3));
    let follower = cluster.members[(cluster.leader() + 1) % 3].client();
    let lease = eventually("a lease", || follower.grant(0, 600).ok());
    assert_eq!(eventually("a renewal", || follower.keep_alive(lease).ok()), 600);
    let response = eventually("a time to live", || follower.time_to_live(lease).ok());
    assert_eq!(response.granted_ttl, 600);
    let id = cluster.members[0].id();
    let url = cluster.members[0].advertised_peer_url();
    eventually("a change of the members", || follower.update_member(id, url).ok());
}

#[test]
fn a_snapshot_passes_an_http1_proxy() {
    let config = ClusterConfig::loopback(3).flag("--snapshot-count=5");
    let (mut cluster, _proxies) =
        behind_http1_proxies(&config.flag("--snapshot-catchup-entries=2"));
    let follower = (cluster.leader() + 1) % 3;
    cluster.members[follower].stop(Signal::TERM);
    let leader = &cluster.members[cluster.leader()];
    let first_index = || Scrape::of(&leader.client_url).value("etcd_raft_log_first_index");
    let missed = leader.client().status().expect("it serves").raft_index + 1;
    eventually("a purge of the log", || {
        let client = leader.client();
        (0..10).try_for_each(|_| client.put("key", "value").map(drop)).ok()?;
        (!server_is_ours() || first_index() > missed as f64).then_some(())
    });
    cluster.members[follower].start();
    cluster.members[follower].process().wait_for_line("applied snapshot");
    cluster.wait_for_same_revision();
}

/// Responds as nginx's `grpc_pass` does while its member is down, and counts the requests.
async fn serve_bad_gateway(listener: TcpListener, requests: Arc<AtomicUsize>) {
    while let Ok((stream, _)) = listener.accept().await {
        let requests = requests.clone();
        let service = service_fn(move |_| {
            requests.fetch_add(1, Ordering::Relaxed);
            let response =
                http::Response::builder().status(502).header("content-type", "text/html");
            let response = response.body("<html>Bad Gateway</html>".to_owned());
            std::future::ready(Ok::<_, Infallible>(response.expect("a valid response")))
        });
        let http = http2::Builder::new(TokioExecutor::new());
        tokio::spawn(http.serve_connection(TokioIo::new(stream), service));
    }
}

#[test]
fn a_dead_member_behind_a_grpc_proxy_costs_few_log_lines() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let (runtime, requests) = (Runtime::new().expect("threads"), Arc::<AtomicUsize>::default());
    let address = cluster.members[2].peer_url.trim_start_matches("http://").to_owned();
    let listener = runtime.block_on(TcpListener::bind(address)).expect("a free port");
    runtime.spawn(serve_bad_gateway(listener, requests.clone()));
    let alive = &mut cluster.members[..2];
    alive.iter_mut().for_each(|member| member.start());
    alive.iter().for_each(|member| member.wait_until_ready());
    let attempts = || requests.load(Ordering::Relaxed);
    let earlier = attempts();
    eventually("attempts to connect", || (attempts() > earlier + 60).then_some(()));
    let lines = alive.iter().flat_map(|member| member.process().lines());
    let lines: Vec<_> = lines.collect();
    let count = |part| lines.iter().filter(|line| line.contains(part)).count();
    assert!(count("peer became") + count("TCP streaming connection") < 30, "{lines:#?}");
    assert!(count("the response is not from a running member") > 0, "{lines:#?}");
}
