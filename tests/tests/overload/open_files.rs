//! Clients cannot take the files that the storage needs.

use etcd_tests::process::{server_is_ours, server_program};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Fixture, http_client, ports};
use std::net::TcpStream;

#[test]
fn all_client_urls_share_the_limit_of_open_files() {
    if !server_is_ours() {
        return;
    }
    // The limit below, without the reserve.
    const CONNECTIONS: usize = 100;
    let fixture = Fixture::new();
    let mut member = fixture.member(&["--unsafe-no-fsync"]);
    let [second, http, metrics] = [(); 3].map(|()| format!("127.0.0.1:{}", ports::free()));
    member.set_flag("--listen-client-urls", &format!("{},http://{second}", member.client_url));
    member.set_flag("--listen-client-http-urls", &format!("http://{http}"));
    member.set_flag("--listen-metrics-urls", &format!("http://{metrics}"));
    let server = server_program().display().to_string();
    let shell = ["-c", r#"ulimit -n 250 && exec "$0" "$@""#, &server];
    member.arguments.splice(..0, shell.map(str::to_owned));
    member.program = Some("sh".into());
    let client = member.start_serving().with_deadline(PATIENCE);
    client.put("k", "").expect("a put");

    let first = member.client_url.trim_start_matches("http://");
    let addresses = [first, &second, &http].repeat(CONNECTIONS);
    let _open: Vec<_> =
        addresses.into_iter().map(|it| TcpStream::connect(it).expect("a connection")).collect();
    let sockets = || member.process().sockets();
    eventually("all connections", || (sockets() >= CONNECTIONS).then_some(()));
    for _ in 0..10 {
        client.put("k", &"v".repeat(1_000_000)).expect("a put");
    }
    let health = http_client::request("GET", &format!("http://{metrics}/health"), &[]);
    assert_eq!(health.expect("a response").status, 200);
    assert!(sockets() < CONNECTIONS + 20, "{} sockets", sockets());
}
