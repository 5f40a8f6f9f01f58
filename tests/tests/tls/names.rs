//! Without authentication, names, keys and prefixes need the certificate that clients need.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Etcdctl, ports};

use super::server::Server;
use crate::names::{PAGES, configure, page};

#[test]
fn a_plain_port_beside_mutual_tls_shows_no_names() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let plain = format!("http://127.0.0.1:{}", ports::free());
    let secure = server.member.advertised_url.clone();
    server.member.set_flag("--listen-client-urls", &format!("{secure},{plain}"));
    let metrics_url = configure(&mut server.member);
    server.require_client_certificates();
    server.serve();
    Client::new(&plain).put("tenant/key", &"v".repeat(100_000)).expect("a put");
    eventually("the quota", || {
        page(&metrics_url, "/metrics", &[]).contains("tenant/").then_some(())
    });
    let client = server.trusted_client("client");
    for path in PAGES {
        assert!(!page(&plain, path, &[]).contains("tenant/"), "{path}");
        assert!(client.get(server.port, path).expect("a page").contains("tenant/"), "{path}");
    }

    let shows_address = |url: &String, flags: &[String]| {
        let words = ["history", "tenant/key"].into_iter().chain(flags.iter().map(String::as_str));
        Etcdctl::ours().with_endpoints(&[url]).succeed(&Vec::from_iter(words)).contains("127.0.0.1")
    };
    let identity = server.trusted.issue("operator", &[]);
    let files =
        [("cacert", server.trusted.file()), ("cert", identity.certificate), ("key", identity.key)];
    assert!(!shows_address(&plain, &[]));
    assert!(shows_address(
        &secure,
        &files.map(|(flag, file)| format!("--{flag}={}", file.display()))
    ));
}
