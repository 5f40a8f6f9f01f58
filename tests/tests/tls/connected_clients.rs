//! What the operator learns about the certificates of connected clients.

use super::server::Server;
use etcd_test_certificates::{Identity, rename_over};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Etcdctl, Scrape, ports};
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, TcpStream};

/// The flags with which etcdctl presents a certificate.
fn flags(server: &Server, identity: &Identity) -> Vec<String> {
    let files = [
        ("cacert", &server.trusted.file()),
        ("cert", &identity.certificate),
        ("key", &identity.key),
    ];
    files.map(|(flag, file)| format!("--{flag}={}", file.display())).into()
}

fn etcdctl(server: &Server) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&server.member.advertised_url])
}

fn as_root(server: &Server, words: &str) -> Value {
    let flags = flags(server, &server.trusted.issue("root", &[]));
    let arguments = words.split(' ').chain(flags.iter().map(String::as_str)).chain(["-wjson"]);
    let output = etcdctl(server).run(&Vec::from_iter(arguments), "");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// The message of doctor's finding of a kind.
fn finding(server: &Server, kind: &str) -> Option<String> {
    let report = as_root(server, "doctor --interval=1ms");
    let mut findings = report["findings"].as_array().expect("a report").iter();
    findings.find(|it| it["kind"] == kind).map(|it| it["message"].to_string())
}

#[test]
fn a_revoked_client_is_disconnected_and_one_of_a_removed_ca_is_reported() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let (old, bundle, list) =
        (server.untrusted_authority(), server.path("cas"), server.path("crl"));
    let both = [server.trusted.file(), old.file()].map(|file| fs::read(file).expect("read"));
    fs::write(&bundle, both.concat()).expect("written");
    fs::write(&list, server.trusted.revocation_list(1)).expect("written");
    server.set_file("--trusted-ca-file", &bundle);
    server.set_file("--client-crl-file", &list);
    let metrics = format!("http://127.0.0.1:{}", ports::free());
    server.member.set_flag("--listen-metrics-urls", &metrics);
    server.serve();
    let (app, thief) = (old.issue("app", &[]), server.trusted.issue_numbered("thief", 77));
    let watches = [&app, &thief].map(|identity| {
        let flags = flags(&server, identity);
        etcdctl(&server).spawn(&Vec::from_iter(
            ["watch", "k"].into_iter().chain(flags.iter().map(String::as_str)),
        ))
    });
    let watching = |user: &str| {
        let list = as_root(&server, "clients");
        let mut clients = list["members"][0]["clients"].as_array()?.iter();
        clients
            .find(|it| it["user"] == user && it["watchers"] == 1)
            .map(|it| it["certificate"].clone())
    };
    assert_eq!(eventually("a watcher", || watching("app"))["issuer"], "strange");
    eventually("the other watcher", || watching("thief"));
    assert_eq!(finding(&server, "client-refused"), None);
    assert_eq!(finding(&server, "client-certificate"), None);

    fs::copy(server.trusted.file(), server.path("next")).expect("copied");
    rename_over(&server.path("next"), &bundle);
    let message = finding(&server, "client-refused").expect("a finding");
    assert!(message.ends_with(": app at 127.0.0.1 (certificate of strange)\""), "{message}");
    fs::write(&list, server.trusted.revocation_list(77)).expect("written");
    let line = server.member.process().wait_for_line("closed the connections of a revoked");
    assert!(line.contains(r#""serial":"4d""#), "{line}");
    eventually("the end of its watch", || watching("thief").is_none().then_some(()));
    let refusal = watching("app").expect("it stays connected")["refusal"].to_string();
    assert!(refusal.contains("unknown authority"), "{refusal}");
    drop(watches);
    eventually("no finding", || finding(&server, "client-refused").is_none().then_some(()));

    let refused =
        || Scrape::of(&metrics).value(r#"etcd_tls_refused_handshakes_total{listener="client"}"#);
    // The revoked client has tried to connect again. A restart resets the count.
    server.member.kill();
    server.serve();
    drop(TcpStream::connect((Ipv4Addr::LOCALHOST, server.port)).expect("a listener"));
    for identity in [&app, &thief] {
        assert!(!server.accepts_client(&server.client().with_identity(identity), ""));
    }
    // Each check of a refusal provokes a second one.
    eventually("the refusals", || (refused() == 4.0).then_some(()));
}

#[test]
fn a_watch_that_has_logged_in_with_a_certificate_outlives_a_new_password() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    server.require_client_certificates();
    let metrics = format!("http://127.0.0.1:{}", ports::free());
    for (flag, value) in [("--client-cert-auth", "true"), ("--listen-metrics-urls", &metrics)] {
        server.member.set_flag(flag, value);
    }
    server.serve();
    as_root(&server, "user add root:old");
    as_root(&server, "auth enable");
    let flags = flags(&server, &server.trusted.issue("root", &[]));
    let with_flags = |words: &'static str| {
        Vec::from_iter(words.split(' ').chain(flags.iter().map(String::as_str)))
    };
    let watch = etcdctl(&server).spawn(&with_flags("watch k"));
    let value = |name| Scrape::of(&metrics).value(name);
    eventually("a watcher", || (value("etcd_debugging_mvcc_watcher_total") == 1.0).then_some(()));
    let output = etcdctl(&server).run(&with_flags("user passwd root --interactive=false"), "new\n");
    assert!(output.status.success(), "{output:?}");
    as_root(&server, "put k later");
    watch.wait_for_line("later");
    let scrape = Scrape::of(&metrics);
    let started = scrape.with_prefix("grpc_server_started_total");
    let watches = started.filter(|(series, _)| series.contains("etcdserverpb.Watch"));
    assert_eq!(watches.map(|(_, count)| count).sum::<f64>(), 1.0);
}

#[test]
fn doctor_warns_of_one_ca_for_clients_and_peers_only_if_roles_matter_and_names_do_not() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.member.set_flag("--client-cert-auth", "true");
    server.serve();
    let is_reported = |server: &Server| finding(server, "peer-trusts-clients").is_some();
    assert!(!is_reported(&server), "authentication is off");
    as_root(&server, "user add root --no-password");
    as_root(&server, "auth enable");
    assert!(is_reported(&server));

    let restart = |server: &mut Server, flag, value: &str| {
        server.member.kill();
        server.member.set_flag(flag, value);
        server.serve();
    };
    let peers = server.untrusted_authority().file();
    restart(&mut server, "--peer-trusted-ca-file", &peers.display().to_string());
    assert!(!is_reported(&server), "peers have their own CA");
    fs::copy(server.trusted.file(), &peers).expect("copied");
    assert!(is_reported(&server), "another file has the same CA");
    restart(&mut server, "--peer-cert-allowed-cn", "member");
    assert!(!is_reported(&server), "only members have that name");
}
