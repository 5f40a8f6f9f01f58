//! Tests of the handshake timeout, and of the limits on handshakes and connections.

use std::time::{Duration, Instant};

use etcd_test_certificates::{PARTIAL_HANDSHAKE, raise_open_file_limit};
use etcd_transport::ListenOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::identity::TestPki;
use crate::log_capture::LogCapture;
use crate::member::{Member, NEVER, TIMEOUT, check_health, get_who, listen};

const CONNECTIONS: usize = 5000;
/// The maximum number of rejections of one client that are logged at once. Other lines count the rest.
const LINES: usize = 10;
const REJECTED: &str = "rejected connection on client endpoint";

/// Opens connections that never finish a handshake. Every second one starts it.
async fn open_stalled(member: &Member, size: usize) -> Vec<TcpStream> {
    let mut stalled = Vec::with_capacity(size);
    for number in 0..size {
        let mut stream = TcpStream::connect(member.address).await.expect("connected");
        if number % 2 == 1 {
            stream.write_all(&PARTIAL_HANDSHAKE).await.expect("sent");
        }
        stalled.push(stream);
    }
    stalled
}

/// Waits until the member closes a connection.
async fn wait_for_close(stream: &mut TcpStream) {
    let mut received = Vec::new();
    // Both a clean close and a reset are fine.
    let ended = timeout(TIMEOUT, stream.read_to_end(&mut received)).await;
    let _ = ended.expect("a stalled handshake is aborted");
}

#[tokio::test]
async fn thousands_of_stalled_handshakes_neither_block_clients_nor_flood_the_log() {
    assert!(
        raise_open_file_limit(2 * CONNECTIONS as u64 + 500),
        "the limit of open files is too low"
    );
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let member = Member::client_listener(ListenOptions {
        handshake_timeout: NEVER,
        max_handshakes: 2 * CONNECTIONS,
        ..listen(&["https://127.0.0.1:0"], Some(pki.server()))
    });
    let start = Instant::now();
    let mut stalled = open_stalled(&member, CONNECTIONS).await;
    let (client, url) = (pki.client(&pki.trusted, "somebody"), member.url("https"));
    for _ in 0..10 {
        get_who(&client, &url).await.expect("served");
        check_health(&client, std::slice::from_ref(&url)).await.expect("served");
    }
    tokio::time::pause();
    tokio::time::advance(NEVER).await;
    tokio::time::resume();
    for stream in &mut stalled {
        wait_for_close(stream).await;
    }
    // The count of suppressed lines is logged a second after the first of them.
    let (mut written, mut suppressed) = (0, 0);
    while written + suppressed < CONNECTIONS {
        let line = log.line_with(&["rejected"]).await;
        if line.contains(REJECTED) {
            assert!(line.contains("TLS handshake took longer than 3600s"), "{line}");
            written += 1;
        } else {
            let (_, count) = line.split_once("count=").expect("a count of the rest");
            suppressed += count.trim().parse::<usize>().expect("a number");
        }
    }
    assert_eq!(written + suppressed, CONNECTIONS, "each rejection is reported once");
    let seconds = usize::try_from(start.elapsed().as_secs()).expect("few") + 1;
    assert!(written <= LINES + seconds / 60, "{written} lines in {seconds} s");
    member.stop().await;
}

#[tokio::test]
async fn stalled_handshakes_are_evicted_for_new_clients() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let member = Member::client_listener(ListenOptions {
        max_connections: 20,
        max_handshakes: 10,
        handshake_timeout: NEVER,
        ..listen(&["https://127.0.0.1:0"], Some(pki.server()))
    });
    let mut stalled = open_stalled(&member, 60).await;
    let client = pki.client(&pki.trusted, "somebody");
    get_who(&client, &member.url("https")).await.expect("served");
    for stream in &mut stalled[..50] {
        wait_for_close(stream).await;
    }
    log.line_with(&[REJECTED, "127.0.0.1:", "more than 10 handshakes in progress"]).await;
    member.stop().await;
}

#[tokio::test]
async fn a_handshake_sent_byte_by_byte_times_out() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let member = Member::client_listener(ListenOptions {
        handshake_timeout: Duration::from_millis(300),
        ..listen(&["https://127.0.0.1:0"], Some(pki.server()))
    });
    let mut slow = TcpStream::connect(member.address).await.expect("connected");
    let address = slow.local_addr().expect("an address").to_string();
    let drip = async {
        for byte in PARTIAL_HANDSHAKE.into_iter().chain(std::iter::repeat(0)) {
            if slow.write_all(&[byte]).await.is_err() {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, drip).await.expect("aborted");
    log.line_with(&[REJECTED, &address, "TLS handshake took longer than 300ms"]).await;
    member.stop().await;
    assert!(!log.lines().iter().any(|line| line.contains(REJECTED)), "one line for one client");
}

/// Sends the head of a request.
async fn send_get(member: &Member, path: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(member.address).await.expect("connected");
    let head = format!("GET {path} HTTP/1.1\r\nhost: x\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).await.expect("sent");
    stream
}

async fn first_line(stream: &mut TcpStream) -> String {
    let mut received = [0; 1024];
    let length = stream.read(&mut received).await.expect("a response");
    String::from_utf8_lossy(&received[..length]).lines().next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn an_upgraded_connection_counts_against_the_limit() {
    let options = ListenOptions { max_connections: 1, ..listen(&["http://127.0.0.1:0"], None) };
    let member = Member::client_listener(options);
    let mut other = send_get(&member, "/other", "connection: upgrade\r\nupgrade: other\r\n").await;
    assert_eq!(first_line(&mut other).await, "HTTP/1.1 101 Switching Protocols");
    let mut waiting = send_get(&member, "/who", "").await;
    other.write_all(b"still here\n").await.expect("sent");
    assert_eq!(first_line(&mut other).await, "still here");
    let served = timeout(Duration::from_millis(300), first_line(&mut waiting)).await;
    assert!(served.is_err(), "the limit is one connection: {served:?}");
    drop(other);
    let served = timeout(TIMEOUT, first_line(&mut waiting)).await.expect("below the limit");
    assert_eq!(served, "HTTP/1.1 200 OK");
    member.stop().await;
}
