//! Calls that are begun and never finished.

use super::case::Server;
use etcd_tests::raw_client::PendingCall;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Call, RawClient, Scrape, wire};

/// More than any sane client has.
const STREAMS: usize = 1_000;
const CONNECTIONS: usize = 50;

fn unfinished() -> [Call; 4] {
    let message = wire::bytes(1, b"k");
    let put = || Call::new("KV/Put");
    [
        put().unfinished(),
        put().bytes(&[0, 0]).unfinished(),
        put().frame(0, 100, &message).unfinished(),
        Call::new("Watch/Watch").unfinished(),
    ]
}

#[test]
fn half_open_calls_block_no_other_calls_and_leak_no_sockets() {
    let server = Server::start(&[]);
    server.check_serving();
    let before = server.member.process().sockets();
    let connections: Vec<RawClient> = (0..CONNECTIONS).map(|_| server.connect()).collect();
    let mut open: Vec<PendingCall> = Vec::new();
    for (number, call) in unfinished().into_iter().cycle().take(STREAMS).enumerate() {
        open.push(connections[number % CONNECTIONS].open(call));
    }
    // The same connections still serve calls that are sent after the unfinished ones.
    for connection in &connections {
        let response = connection.call("KV/Range", &wire::bytes(1, b"k"));
        assert_eq!(response.to_string(), "OK");
    }
    server.check_serving();
    assert!(open.iter().all(PendingCall::is_pending), "an incomplete request got a response");
    // Half of them are reset, then all connections close.
    open.truncate(STREAMS / 2);
    server.check_serving();
    drop((open, connections));
    eventually("no connection left behind", || {
        (server.member.process().sockets() <= before).then_some(())
    });
    server.check_serving();
}

#[test]
fn very_many_watches_are_created_at_once_on_one_stream() {
    // More unread messages than the HTTP library buffers.
    const WATCHES: u32 = 40_000;
    let server = Server::start(&[]);
    let create = wire::bytes(1, &wire::bytes(1, b"k"));
    let call = (0..WATCHES).fold(Call::new("Watch/Watch"), |call, _| call.message(&create));
    let connection = RawClient::connect_with_large_window(&server.member.client_url);
    let stream = connection.open(call.unfinished());
    eventually("all watchers", || {
        assert!(stream.is_pending(), "the stream has ended");
        let watchers =
            Scrape::of(&server.member.client_url).value("etcd_debugging_mvcc_watcher_total");
        (watchers >= f64::from(WATCHES)).then_some(())
    });
}

#[test]
fn connections_that_send_nothing_or_garbage_do_not_affect_others() {
    use std::io::{Read as _, Write as _};
    let server = Server::start(&[]);
    let address = server.member.client_url.strip_prefix("http://").expect("no TLS").to_owned();
    let connect = || std::net::TcpStream::connect(&address).expect("a member listens");
    let silent: Vec<_> = (0..20).map(|_| connect()).collect();
    for garbage in [
        &b"\x00\x01\x02\x03\xff\xff\xff\xff"[..],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nnonsense that is no frame at all",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x04\x00\x00\x00\x00\x00",
        b"GET /health HTTP/9.9\r\n\r\n",
        b"\x16\x03\x01\x00\x05hello",
    ] {
        let mut socket = connect();
        socket.write_all(garbage).expect("a write");
        socket.shutdown(std::net::Shutdown::Write).expect("it is open");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        // Whatever the server responds, it must close the connection.
        let mut response = Vec::new();
        match socket.read_to_end(&mut response) {
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
    server.check_serving();
    drop(silent);
    server.check_serving();
}
