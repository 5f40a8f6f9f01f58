//! When a member uses TLS to reach its peers and a discovery service.

use super::server::Server;
use etcd_tests::operator::succeed;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member};
use rustix::fs::{Mode, OFlags};
use std::process::Command;

#[test]
fn a_member_without_a_certificate_dials_a_peer_with_one() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).client_tls());
    let files = cluster.certificates.clone().expect("the cluster has certificates");
    let secured = &mut cluster.members[0];
    let url = secured.peer_url.replace("http:", "https:");
    secured.set_flag("--listen-peer-urls", &url);
    secured.set_flag("--initial-advertise-peer-urls", &url);
    secured.set_flag("--peer-cert-file", &files.server.to_string_lossy());
    secured.set_flag("--peer-key-file", &files.server_key.to_string_lossy());
    secured.peer_url = url;
    cluster.members[1].set_flag("--peer-trusted-ca-file", &files.ca.to_string_lossy());
    let initial = cluster.initial_cluster();
    cluster.members.iter_mut().for_each(|member| member.set_flag("--initial-cluster", &initial));
    cluster.start_all();
    cluster.members[1].process().wait_for_line("established TCP streaming connection");
}

/// A pipe stands for a large bundle on a slow machine.
#[test]
fn writes_go_on_while_a_member_reads_the_system_roots() {
    let mut peer = Server::prepare();
    peer.serve();
    let home = tempfile::tempdir().expect("a directory");
    let (mut member, bundle) = (Member::standalone(home.path()), home.path().join("roots"));
    succeed(Command::new("mkfifo").arg(&bundle));
    member.environment.push(("SSL_CERT_FILE".to_owned(), bundle.display().to_string()));
    let client = member.start_serving();
    client.add_learner(&format!("https://127.0.0.1:{}", peer.port)).expect("a learner");
    let open = || rustix::fs::open(&bundle, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty());
    let _pipe = eventually("a reader of the roots", || open().ok());
    client.put("key", "value").expect("a put");
}

#[test]
fn discovery_uses_tls_with_any_tls_option_and_needs_no_token_without_authentication() {
    let mut service = Server::prepare();
    service.identity.replace_with(&service.trusted.issue("service", &["127.0.0.1", "etcd.sock"]));
    let (plain, address) =
        (service.member.client_url.clone(), format!("127.0.0.1:{}", service.port));
    let socket = service.path("etcd.sock").display().to_string();
    let urls = format!("{plain},https://{address},unixs://{socket}");
    service.member.set_flag("--listen-client-urls", &urls);
    service.serve();
    let ca = format!("--discovery-cacert={}", service.trusted.file().display());
    let cases = [
        (address.clone(), ca.as_str()),
        (address, "--discovery-insecure-skip-tls-verify"),
        (format!("unixs://{socket}"), &ca),
        (format!("unix:{socket}"), &ca),
        (plain.clone(), &ca),
        (plain.replace("http://", ""), "--discovery-user=somebody"),
    ];
    for (token, (endpoint, flag)) in cases.into_iter().enumerate() {
        let size = format!("/_etcd/registry/{token}/_config/size");
        service.member.client().put(&size, "1").expect("the service serves");
        let home = tempfile::tempdir().expect("a directory");
        let mut member = Member::standalone(home.path());
        member.arguments.retain(|argument| !argument.starts_with("--initial-cluster="));
        member.set_flag("--discovery-token", &token.to_string());
        member.set_flag("--discovery-endpoints", &endpoint);
        member.set_flag("--discovery-password", "secret");
        member.arguments.push(flag.to_owned());
        member.start_serving();
    }
}
