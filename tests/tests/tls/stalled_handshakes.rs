//! Thousands of connections that never finish their TLS handshakes.

use super::server::Server;
use etcd_test_certificates::{PARTIAL_HANDSHAKE, raise_open_file_limit};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, Stopwatch};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

const CONNECTIONS: usize = 5000;
const PUTS: usize = 20;
/// The server closes a connection whose handshake takes longer than this.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const REJECTED: &str = "rejected connection on client endpoint";

#[test]
fn thousands_of_half_open_connections_do_not_block_other_clients() {
    assert!(
        raise_open_file_limit(2 * CONNECTIONS as u64 + 1000),
        "the limit of open files is too low"
    );
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let client = server.trusted_client("somebody");
    let stalled: Vec<TcpStream> = (0..CONNECTIONS)
        .map(|number| {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, server.port));
            let mut stream = stream.expect("connected");
            if number % 2 == 1 {
                stream.write_all(&PARTIAL_HANDSHAKE).expect("sent");
            }
            stream
        })
        .collect();
    for _ in 0..PUTS {
        let stopwatch = Stopwatch::start();
        client.put(server.port, &["key".to_owned()]).expect("served");
        let took = stopwatch.running_time();
        assert!(took < HANDSHAKE_TIMEOUT / 2, "it took {took:?}");
    }
    for mut stream in stalled {
        stream.set_read_timeout(Some(PATIENCE)).expect("a time limit");
        let mut received = Vec::new();
        let ended = stream.read_to_end(&mut received);
        let is_open =
            ended.err().is_some_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
        assert!(!is_open, "a stalled handshake was not closed");
    }
    client.put(server.port, &["key".to_owned()]).expect("served");
    let lines = server.member.process().lines();
    let logged = lines.iter().filter(|line| line.contains(REJECTED)).count();
    assert!(logged > 0, "rejections must be logged");
    if server_is_ours() {
        assert!(logged < CONNECTIONS / 2, "{logged} lines: a flood must not fill the log");
        let process = server.member.process();
        process.wait_for_line("rejected more connections than are logged");
    }
}
