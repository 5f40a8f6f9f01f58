//! The command lines are etcd's.

use super::setup::{grpc_proxy, prepare, single, start, wait_for_connections};
use etcd_tests::process::server_program;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Release, Scrape, Signal, http_client, ports};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

#[test]
fn the_help_has_exactly_etcds_flags() {
    for (command, count) in [("gateway", 7), ("grpc-proxy", 39)] {
        let flags = |program: PathBuf| -> BTreeSet<String> {
            let help = Command::new(program).args([command, "start", "--help"]).output().unwrap();
            assert!(help.status.success());
            let text = String::from_utf8(help.stdout).unwrap();
            let flags = text.lines().filter_map(|line| line.strip_prefix("      --"));
            flags.map(|line| line.split([' ', '[']).next().unwrap().to_owned()).collect()
        };
        let expected = flags(Release::V3_7.server());
        assert_eq!((flags(server_program()), expected.len()), (expected, count));
    }
}

#[test]
fn a_wrong_flag_ends_the_process_with_a_message() {
    let cluster = single();
    let member = cluster.members[0].client_url.replace("http://", "--listen-addr=");
    for (command, flags, message) in [
        ("gateway", "--nope", "--nope"),
        ("gateway", "--retry-delay 5", "missing unit"),
        ("gateway", "--listen-addr=80", "failed to validate listen address: 80"),
        ("gateway", "--endpoints=127.0.0.1", "error parsing endpoint \"127.0.0.1\""),
        ("gateway", member.as_str(), "should not resolve to the gateway listen addr"),
        ("grpc-proxy", "--debug=maybe", r#"invalid argument "maybe" for "--debug" flag"#),
        ("grpc-proxy", "--max-concurrent-streams=4294967296", "value out of range"),
        ("grpc-proxy", "--resolver-prefix=p --resolver-ttl -1", "invalid resolver-ttl -1"),
        ("grpc-proxy", "--resolver-ttl=5", "invalid resolver-prefix \"\""),
        ("grpc-proxy", "--tls-min-version=TLS1.1", "tls-min-version is invalid"),
        ("grpc-proxy", "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "is greater than max"),
        ("grpc-proxy", "--auto-tls --self-signed-cert-validity=0", "selfSignedCertValidity"),
        ("grpc-proxy", "--trusted-ca-file=ca.pem", "KeyFile and CertFile are not presented"),
        ("grpc-proxy", "--metrics-addr=80", "cannot parse \"80\""),
    ] {
        let flags: Vec<&str> = flags.split(' ').collect();
        let mut proxy = prepare(command, cluster.home.path(), &cluster.client_urls(), &flags);
        proxy.start();
        proxy.process().wait_for_line(message);
        assert_eq!(proxy.take_process().wait_for_exit().code(), Some(1), "{flags:?}");
    }
}

#[test]
fn both_listeners_serve_health_and_metrics() {
    let mut cluster = single();
    let metrics = format!("http://127.0.0.1:{}", ports::free());
    let mut proxy = grpc_proxy(&cluster, &["--metrics-addr", &metrics, "--enable-pprof=T"]);
    let get =
        |url: &str, path: &str| http_client::request("GET", &format!("{url}{path}"), &[]).unwrap();
    proxy.client().put("k", "v").unwrap();
    for (url, profiles) in [(&proxy.client_url, 200), (&metrics, 404)] {
        for path in ["/health", "/proxy/health"] {
            let health = eventually(path, || Some(get(url, path)).filter(|it| it.status == 200));
            assert_eq!(health.body, r#"{"health":"true","reason":""}"#);
        }
        assert_eq!(Scrape::of(url).value("etcd_server_has_leader"), 1.0);
        let own = Scrape::of(&format!("{url}/proxy"));
        assert_eq!(own.with_prefix("grpc_server_handled_total").map(|(_, n)| n).sum::<f64>(), 1.0);
        assert!(own.has("process_open_fds"));
        assert_eq!(get(url, "/debug/pprof/").status, profiles);
    }
    cluster.members[0].stop(Signal::KILL);
    assert_eq!((get(&metrics, "/health").status, get(&metrics, "/metrics").status), (503, 500));
    proxy.process().signal(Signal::TERM);
    assert!(proxy.take_process().wait_for_exit().success());
}

#[test]
fn auto_sync_finds_the_other_members() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let flags = ["--endpoints-auto-sync-interval=100ms", "--advertise-client-url="];
    let proxy =
        start(prepare("grpc-proxy", cluster.home.path(), &cluster.client_urls()[..1], &flags));
    wait_for_connections(&proxy, 3);
    assert_eq!(proxy.client().members().unwrap().members.len(), 3);
    cluster.members[0].stop(Signal::KILL);
    eventually("a put", || proxy.client().put("k", "v").ok());
}
