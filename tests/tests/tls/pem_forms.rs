//! Keys and CA files in the unusual forms that etcd accepts.

use super::client::TlsClient;
use super::server::Server;
use etcd_test_certificates::Authority;
use etcd_tests::process::server_is_ours;
use std::fs;
use std::process::Command;

#[test]
fn a_key_is_read_whatever_its_label() {
    for (algorithm, encodings) in [
        ("rsa:2048", &["", "-traditional"][..]),
        ("ec -pkeyopt ec_paramgen_curve:P-256", &["", "-traditional"]),
        ("ed25519", &[""]),
    ] {
        let mut server = Server::prepare();
        let directory = server.path("");
        let run = |line: String| {
            let output = Command::new("sh").args(["-ec", &line]).current_dir(&directory).output();
            assert!(output.expect("sh runs").status.success(), "{line}");
        };
        run(format!(
            "openssl req -x509 -newkey {algorithm} -nodes -subj /CN=m -keyout new -out crt"
        ));
        server.set_file("--cert-file", &server.path("crt"));
        server.set_file("--key-file", &server.path("key"));
        for encoding in encodings {
            for label in ["", "RSA ", "ECDSA ", "ED25519 "] {
                run(format!(
                    "openssl pkey -in new {encoding} | sed 's/ .*PRIVATE/ {label}PRIVATE/' >key"
                ));
                server.serve();
                assert!(server.accepts_client(&TlsClient::insecure(), ""), "{algorithm} {label}");
                server.member.stop(etcd_tests::Signal::KILL);
            }
        }
    }
}

#[test]
fn each_intact_block_of_a_ca_file_is_trusted() {
    type Form = fn(&str) -> String;
    let cut: Form = |text| format!("{}\n", &text[..200]);
    let forms: [(Form, bool); 8] = [
        (cut, false),
        (|text| text.replacen("-----\n", "-----\nComment: old\n\n", 1), true),
        (|text| text.replacen("MII", "M?I", 1), false),
        (|text| text.replace(" CERT", " X509 CERT"), true),
        (|text| text.replace(" CERT", " TRUSTED CERT"), true),
        (|text| text.replace('\n', " \r\n"), true),
        (|text| text.lines().flat_map(|line| ["# ", line, "\n"]).collect(), false),
        (cut, false),
    ];
    let mut server = Server::prepare();
    let (mut bundle, mut clients) = (String::new(), Vec::new());
    for (number, (form, _)) in forms.iter().enumerate() {
        let authority = Authority::new(&server.path(""), &format!("ca{number}"));
        bundle += &form(&fs::read_to_string(authority.file()).expect("read"));
        clients.push(server.client().with_identity(&authority.issue("client", &[])));
    }
    fs::write(server.path("bundle"), bundle).expect("written");
    server.set_file("--trusted-ca-file", &server.path("bundle"));
    server.serve();
    let accepted = clients.iter().map(|client| client.get(server.port, "/version").is_ok());
    assert_eq!(accepted.collect::<Vec<_>>(), forms.map(|(_, is_trusted)| is_trusted));
}

/// How editors, YAML and `cat` change a PEM file. The next file is joined to each.
pub(super) const SAVED_FORMS: [fn(&str) -> String; 4] = [
    |text| format!("\u{feff}{text}"),
    |text| text.lines().flat_map(|line| ["    ", line, "\n"]).collect(),
    |text| text.trim_end().to_owned(),
    |text| format!("\u{feff}{}", text.replace('\n', "\r\n")),
];

#[test]
fn each_of_several_joined_ca_files_is_trusted_however_it_was_saved() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let mut bundle = String::new();
    let mut clients = Vec::new();
    for (number, form) in SAVED_FORMS.iter().enumerate() {
        let authority = Authority::new(&server.path(""), &format!("ca{number}"));
        bundle += &form(&fs::read_to_string(authority.file()).expect("read"));
        clients.push(server.client().with_identity(&authority.issue("client", &[])));
    }
    bundle += &fs::read_to_string(server.trusted.file()).expect("read");
    fs::write(server.path("bundle"), bundle).expect("written");
    server.set_file("--trusted-ca-file", &server.path("bundle"));
    server.serve();
    let accepted = clients.iter().map(|client| client.get(server.port, "/version").is_ok());
    assert_eq!(Vec::from_iter(accepted), [true; 4]);
}

#[test]
fn an_invalid_certificate_that_etcd_does_not_see_stops_no_member() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    let invalid = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let own = fs::read_to_string(server.trusted.file()).expect("read");
    let others = SAVED_FORMS.map(|form| form(invalid)).concat();
    fs::write(server.trusted.file(), own + &others).expect("written");
    server.serve();
    assert!(server.accepts_client(&server.trusted_client("client"), ""));
}

#[test]
fn a_half_written_ca_file_locks_nobody_out() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let client = server.trusted_client("client");
    let [other, own] = [server.untrusted_authority().file(), server.trusted.file()]
        .map(|file| fs::read_to_string(file).expect("read"));
    fs::write(server.trusted.file(), other + &own[..200]).expect("written");
    assert!(server.accepts_client(&client, ""));
}

#[test]
fn an_encrypted_key_is_named_as_such() {
    if !server_is_ours() {
        return;
    }
    for encoding in [None, Some("-traditional")] {
        let server = Server::prepare();
        let mut openssl = Command::new("openssl");
        openssl.args(["pkey", "-aes128", "-passout", "pass:secret"]).args(encoding);
        let output = openssl.arg("-in").arg(&server.identity.key).output().expect("openssl runs");
        fs::write(&server.identity.key, output.stdout).expect("written");
        server.fails_with("is encrypted");
    }
}
