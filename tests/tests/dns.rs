//! DNS SRV discovery, and the routes and source addresses of peer connections.

use etcd_test_certificates::Authority;
use etcd_tests::cluster::ADDRESSES;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Signal};
use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;

mod server;

mod peers;
mod names;
mod clients;

use etcd_tests::EtcOverride;
use server::Server;

/// The port on which members listen for each other.
const PEER_PORT: u16 = 2380;

/// Starts members that know nothing but a domain, and waits until they are a cluster.
fn check_srv_discovery(cluster: &mut Cluster, flags: &[&str]) {
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    let names: Vec<String> = (0..3).map(|number| network.name(number).to_owned()).collect();
    let _overrides: Vec<EtcOverride> =
        names.iter().map(|name| EtcOverride::resolving_at(name, server::ADDRESS)).collect();
    for member in &mut cluster.members {
        member.arguments.retain(|argument| !argument.starts_with("--initial-cluster="));
        member.arguments.push(format!("--discovery-srv={}", server::DOMAIN));
        member.arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }
    cluster.start_all();
    let urls: BTreeSet<String> =
        (1..=3).map(|number| format!("http://m{number}.{}:{PEER_PORT}", server::DOMAIN)).collect();
    let members = eventually("all members", || {
        let members = cluster.members[0].client().members().ok()?.members;
        members.iter().all(|member| !member.name.is_empty()).then_some(members)
    });
    let known: BTreeSet<String> =
        members.iter().flat_map(|member| member.peer_urls.iter().cloned()).collect();
    assert_eq!(known, urls);
    let names: BTreeSet<&str> = members.iter().map(|member| &member.name[..]).collect();
    assert_eq!(names, BTreeSet::from(["m1", "m2", "m3"]));
    cluster.members[2].client().put("key", "value").expect("a cluster of three");
    cluster.wait_for_same_revision();
}

#[test]
fn three_members_find_each_other_by_the_records_of_a_domain() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-server._tcp"]);
    check_srv_discovery(&mut cluster, &[]);
}

#[test]
fn the_srv_name_selects_one_cluster_of_a_domain() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-server-blue._tcp"]);
    check_srv_discovery(&mut cluster, &["--discovery-srv-name=blue"]);
}

#[test]
fn discovery_fails_without_srv_records() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&[]);
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    let _override = EtcOverride::resolving_at(network.name(0), server::ADDRESS);
    let member = &mut cluster.members[0];
    member.arguments.retain(|argument| !argument.starts_with("--initial-cluster="));
    member.set_flag("--discovery-srv", server::DOMAIN);
    member.set_flag("--discovery-srv-name", "x");
    member.start();
    for service in ["_etcd-server-ssl-x", "_etcd-server-x"] {
        let text = format!("error querying DNS SRV records for {service}");
        member.process().wait_for_line(&text);
    }
    assert_eq!(member.take_process().wait_for_exit().code(), Some(1));
}

#[test]
fn a_short_domain_goes_through_the_search_list() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-server._tcp"]);
    check_srv_discovery(&mut cluster, &["--discovery-srv=cluster"]);
}

#[test]
fn without_a_ca_file_certificates_name_the_domain_at_first_and_the_hosts_after_a_restart() {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces().tls());
    let _server = Server::start(&["_etcd-server-ssl._tcp"]);
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    let _overrides =
        [0, 1, 2].map(|at| EtcOverride::resolving_at(network.name(at), server::ADDRESS));
    let authority = Authority::new(cluster.home.path(), "public");
    for name in [server::DOMAIN.to_owned(), format!("*.{}", server::DOMAIN)] {
        let identity = authority.issue("member", &[&name]);
        for member in &mut cluster.members {
            member.arguments.retain(|flag| {
                !flag.starts_with("--initial-cluster=") && !flag.starts_with("--peer-")
            });
            member.set_flag("--discovery-srv", server::DOMAIN);
            member.set_flag("--peer-cert-file", &identity.certificate.to_string_lossy());
            member.set_flag("--peer-key-file", &identity.key.to_string_lossy());
            member.environment =
                vec![("SSL_CERT_FILE".to_owned(), authority.file().display().to_string())];
        }
        cluster.start_all();
        cluster.members.iter_mut().for_each(|member| member.stop(Signal::KILL));
    }
}

#[test]
fn both_etcdctls_find_the_endpoints_of_a_domain() {
    let programs = [Etcdctl::newest(), Etcdctl::ours()];
    let cluster = Cluster::start(&ClusterConfig::namespaces());
    let _server = Server::start(&["_etcd-client-blue._tcp"]);
    let namespace = cluster.network.as_ref().expect("the plan has namespaces").name(0);
    let _override = EtcOverride::resolving_at(namespace, server::ADDRESS);
    for etcdctl in programs {
        let etcdctl = etcdctl.inside(namespace);
        let put = [
            "put",
            "key",
            "value",
            "--endpoints=",
            "-d",
            server::DOMAIN,
            "--discovery-srv-name=blue",
            "--insecure-discovery=false",
        ];
        assert!(etcdctl.fail(&put[..6]).contains("Error: dns lookup errors: "));
        assert_eq!(etcdctl.succeed(&put[..7]), "OK\n");
        let ignored = "ignoring discovered insecure endpoint \"http://m1.cluster.test.:2379\"";
        assert!(etcdctl.fail(&put).contains(ignored));
    }
}

/// The local addresses of a member's connections to others, in its namespace.
fn source_addresses(process: u32) -> BTreeSet<Ipv4Addr> {
    const ESTABLISHED: &str = "01";
    let table = fs::read_to_string(format!("/proc/{process}/net/tcp")).expect("the process runs");
    let rows = table.lines().skip(1).filter_map(|line| {
        let mut cells = line.split_whitespace().skip(1);
        let (local, remote, state) = (cells.next()?, cells.next()?, cells.next()?);
        let (address, _) = local.split_once(':')?;
        let (_, port) = remote.split_once(':')?;
        let is_dialed = u16::from_str_radix(port, 16).ok()? == PEER_PORT;
        let address = u32::from_str_radix(address, 16).ok()?;
        (is_dialed && state == ESTABLISHED).then(|| Ipv4Addr::from(address.to_ne_bytes()))
    });
    rows.collect()
}

/// Returns a member's secondary address, which it advertises to its peers.
fn secondary_address(address: Ipv4Addr) -> Ipv4Addr {
    let [a, b, c, d] = address.octets();
    Ipv4Addr::new(a, b, c, d + 100)
}

/// Starts members that advertise their secondary addresses, and returns each one's source
/// addresses.
fn source_addresses_with(flags: &[&str]) -> Vec<BTreeSet<Ipv4Addr>> {
    let mut cluster = Cluster::prepare(&ClusterConfig::namespaces());
    let network = cluster.network.as_ref().expect("the plan has namespaces");
    for (number, address) in ADDRESSES.into_iter().enumerate() {
        let address = secondary_address(address);
        let with_mask = format!("{address}/24");
        let namespace = network.name(number);
        let added = Command::new("ip")
            .args(["-n", namespace, "address", "add", &with_mask, "dev", "eth0"])
            .status();
        assert!(added.expect("iproute2 is installed").success());
        let member = &mut cluster.members[number];
        member.peer_url = format!("http://{address}:{PEER_PORT}");
        member.set_flag("--listen-peer-urls", &format!("http://0.0.0.0:{PEER_PORT}"));
        member.arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }
    let initial: Vec<String> =
        cluster.members.iter().map(|m| format!("{}={}", m.name, m.peer_url)).collect();
    for member in &mut cluster.members {
        let advertised = member.peer_url.clone();
        member.set_flag("--initial-advertise-peer-urls", &advertised);
        member.set_flag("--initial-cluster", &initial.join(","));
    }
    cluster.start_all();
    cluster.members[0].client().put("key", "value").expect("a cluster of three");
    cluster.wait_for_same_revision();
    let sources = cluster.members.iter().map(|member| source_addresses(member.process().id()));
    sources.collect()
}

#[test]
fn members_dial_from_their_advertised_address_with_set_member_local_addr() {
    let sources = source_addresses_with(&["--feature-gates=SetMemberLocalAddr=true"]);
    assert!(sources.iter().any(|sources| !sources.is_empty()), "no peer connections");
    for (sources, address) in sources.iter().zip(ADDRESSES) {
        assert!(
            sources.iter().all(|source| *source == secondary_address(address)),
            "{sources:?} {address}"
        );
    }
}

#[test]
fn by_default_members_dial_from_the_address_that_the_system_chooses() {
    let sources = source_addresses_with(&[]);
    assert!(sources.iter().any(|sources| !sources.is_empty()), "no peer connections");
    for (sources, address) in sources.iter().zip(ADDRESSES) {
        assert!(sources.iter().all(|source| *source == address), "{sources:?} {address}");
    }
}
