//! A few of the routines of `cargo xtask sweep`. As many members must serve as of etcd; only the sweep compares times.

use etcd_tests::process::server_program;
use etcd_tests::routines::Pair;

fn check(name: &str) {
    let pair = Pair::all().find(|pair| pair.name() == name).expect("a routine and a condition");
    let (etcd, server) = (pair.run_on_etcd(), server_program());
    let own = pair.run_on(&server, &server, &etcd);
    if let Some(difference) = own.serves_less_than_etcd() {
        panic!("{difference}; the logs are in {}", own.keep_files().display());
    }
}

#[test]
fn a_restarted_member_does_not_wait_for_dns() {
    check("rolling restart, stale DNS");
}

#[test]
fn members_store_their_new_addresses_themselves() {
    check("new addresses, none");
}

#[test]
fn peer_tls_is_turned_on_member_by_member() {
    check("peer TLS on, none");
}

#[test]
fn a_cluster_with_two_closed_peer_ports_moves_in() {
    check("move in, two closed ports");
}

#[test]
fn a_member_joins_that_its_certificate_does_not_name() {
    check("grow from one, a one-way certificate");
}
