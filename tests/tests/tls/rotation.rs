//! Certificate files are replaced while a member runs and clients keep connecting.

use super::client::TlsClient;
use super::server::Server;
use etcd_test_certificates::{Identity, rename_over};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use rcgen::KeyPair;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

const ROTATIONS: usize = 24;
/// The number of connections per client between two rotations.
const CONNECTIONS: usize = 3;
const CLIENTS: usize = 3;

/// Puts over a new connection each time while `rotate` is called again and again, and expects
/// every put to succeed.
fn put_while(server: &Server, client: &TlsClient, mut rotate: impl FnMut(usize)) {
    let (stop, connections) = (AtomicBool::new(false), AtomicUsize::new(0));
    let port = server.port;
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS)
            .map(|number| {
                let (stop, connections) = (&stop, &connections);
                scope.spawn(move || {
                    let keys = [format!("{number}/a"), format!("{number}/b")];
                    while !stop.load(Ordering::Relaxed) {
                        client.put(port, &keys)?;
                        connections.fetch_add(1, Ordering::Relaxed);
                    }
                    Ok::<(), String>(())
                })
            })
            .collect();
        for rotation in 0..ROTATIONS {
            rotate(rotation);
            let enough = connections.load(Ordering::Relaxed) + CONNECTIONS * CLIENTS;
            let started = Instant::now();
            while connections.load(Ordering::Relaxed) < enough
                && clients.iter().all(|handle| !handle.is_finished())
                && started.elapsed() < PATIENCE
            {
                thread::yield_now();
            }
        }
        stop.store(true, Ordering::Relaxed);
        for handle in clients {
            handle.join().expect("no panic").expect("every put succeeds");
        }
    });
    assert!(connections.load(Ordering::Relaxed) >= ROTATIONS * CONNECTIONS * CLIENTS);
}

/// Issues a new certificate and key for the member from the trusted CA.
fn new_identity(server: &Server) -> Identity {
    server.trusted.issue("renewed", &["127.0.0.1"])
}

#[test]
fn a_renewed_certificate_fails_no_put() {
    let server = Server::start(&[]);
    // Reuse the key, so that one rename completes the rotation. etcd also handles that under load.
    let key = KeyPair::from_pem(&fs::read_to_string(&server.identity.key).expect("a key"));
    let key = key.expect("a key");
    put_while(&server, &server.client(), |_| {
        let names = ["127.0.0.1", "localhost"];
        let renewed = server.trusted.issue_for(&key, "renewed", &names);
        rename_over(&renewed.certificate, &server.identity.certificate);
    });
}

#[test]
fn certificates_keys_and_broken_files_fail_no_put() {
    if !server_is_ours() {
        // A real etcd rejects handshakes while the certificate and the key do not match.
        return;
    }
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    put_while(&server, &server.trusted_client("somebody"), |rotation| {
        let next = new_identity(&server);
        if rotation % 2 == 1 {
            fs::write(&server.identity.certificate, "-----BEGIN CERTIFICATE-----")
                .expect("written");
        }
        rename_over(&next.key, &server.identity.key);
        rename_over(&next.certificate, &server.identity.certificate);
    });
}

#[test]
fn a_certificate_of_another_authority_is_shown_from_the_next_connection_on() {
    let server = Server::start(&[]);
    let untrusted = server.untrusted_authority();
    let next = untrusted.issue("member", &["127.0.0.1"]);
    let (old, new) = (server.client(), TlsClient::trusting(&untrusted));
    old.get(server.port, "/version").expect("the first certificate");
    new.get(server.port, "/version").expect_err("not the second one yet");
    rename_over(&next.key, &server.identity.key);
    rename_over(&next.certificate, &server.identity.certificate);
    for port in [server.port, server.peer_port] {
        new.get(port, "/version").expect("the second certificate");
        old.get(port, "/version").expect_err("the first one no more");
    }
}

#[test]
fn a_broken_file_is_logged_once_and_changes_nothing() {
    if !server_is_ours() {
        // A real etcd rejects every handshake, and logs each one.
        return;
    }
    let server = Server::start(&[]);
    fs::write(&server.identity.key, "no key").expect("written");
    for _ in 0..10 {
        server.client().get(server.port, "/version").expect("as before");
    }
    let process = server.member.process();
    let kept = "cannot be used; keeping their previous contents";
    let line = process.wait_for_line(kept);
    assert!(line.contains("holds no private key"), "{line}");
    let count = process.lines().iter().filter(|line| line.contains(kept)).count();
    assert_eq!(count, 1, "one line for the one listener that was used");
}

#[test]
fn a_new_trusted_ca_applies_from_the_next_connection() {
    if !server_is_ours() {
        // A real etcd reads the file at its start only.
        return;
    }
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let untrusted = server.untrusted_authority();
    let (old, new) =
        (server.trusted_client("old"), server.client().with_identity(&untrusted.issue("new", &[])));
    assert!(server.accepts_client(&old, ""));
    assert!(!server.accepts_client(&new, "UnknownIssuer"));
    rename_over(&untrusted.file(), &server.trusted.file());
    assert!(server.accepts_client(&new, ""));
    assert!(!server.accepts_client(&old, "UnknownIssuer"));
    assert!(!server.accepts_peer(&old, "UnknownIssuer"));
    assert!(server.accepts_peer(&new, ""));
}
