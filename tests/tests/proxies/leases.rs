//! Renewals are joined, and only the cluster confirms them.

use super::setup::{grpc_proxy, single};
use super::watch_stream::WatchStream;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_tests::wait::eventually;
use etcd_tests::{Call, Cluster, ClusterConfig, Outcome, RawClient, Scrape, Signal};
use prost::Message as _;
use std::time::Duration;

const RENEWAL_CALLS: &str = r#"grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}"#;

/// A call that renews these leases.
pub(crate) fn renewals(ids: &[i64]) -> Call {
    let call = Call::new("/etcdserverpb.Lease/LeaseKeepAlive");
    ids.iter().fold(call, |call, &id| call.message(&LeaseKeepAliveRequest { id }.encode_to_vec()))
}

#[test]
fn renewals_that_wait_together_are_one_and_each_gets_its_response() {
    let cluster = single();
    let (proxy, member) = (grpc_proxy(&cluster, &[]), &cluster.members[0]);
    member.client().grant(1, 600).unwrap();
    member.client().grant(2, 700).unwrap();
    let outcome = RawClient::connect(&proxy.client_url).send(renewals(&[2, 3, 1].repeat(300)));
    let Outcome::Ok(responses) = outcome else { panic!("{outcome}") };
    let responses = responses.into_iter().map(|it| LeaseKeepAliveResponse::decode(it).unwrap());
    let responses: Vec<_> = responses.map(|response| (response.id, response.ttl)).collect();
    assert_eq!(responses, [(2, 700), (3, 0), (1, 600)].repeat(300));
    let renewed = Scrape::of(&member.client_url).value("etcd_debugging_lease_renewed_total");
    assert!((2.0..600.0).contains(&renewed), "{renewed}");
    member.client().revoke(1).unwrap();
    assert_eq!(proxy.client().keep_alive(1), Ok(0));
}

#[test]
fn the_batches_of_a_caller_follow_each_other_in_one_call() {
    let cluster = single();
    let (proxy, member) = (grpc_proxy(&cluster, &[]), &cluster.members[0]);
    member.client().grant(1, 600).unwrap();
    // The proxy takes 1,024 requests of a stream at a time.
    let outcome = RawClient::connect(&proxy.client_url).send(renewals(&[1; 30 << 10]));
    assert!(matches!(outcome, Outcome::Ok(responses) if responses.len() == 30 << 10));
    let scrape = Scrape::of(&member.client_url);
    assert!(scrape.value("etcd_debugging_lease_renewed_total") >= 30.0);
    // A member that stalls gets a second call.
    let calls = scrape.value(RENEWAL_CALLS);
    assert!((1.0..10.0).contains(&calls), "{calls}");
}

#[test]
fn renewals_survive_a_member_that_hangs_but_not_the_loss_of_the_quorum() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let proxy = grpc_proxy(&cluster, &[]);
    let lease = eventually("a lease", || proxy.client().grant(0, 600).ok());
    let leader = cluster.leader();
    cluster.members[(leader + 1) % 3].process().signal(Signal::STOP);
    // Of three renewals in a row, one goes to that member first.
    let renew = |_| proxy.client().keep_alive(lease) == Ok(600);
    eventually("three renewals", || (0..3).all(renew).then_some(()));
    cluster.members[(leader + 1) % 3].stop(Signal::KILL);
    let mut stream = WatchStream::open(&proxy, &[("hasleader", "true")]);
    stream.ask("k", 0);
    // The watcher is created, unless an election is under way.
    let created = stream.next();
    cluster.members[(leader + 2) % 3].stop(Signal::KILL);
    let renewal = proxy.client().with_deadline(Duration::from_secs(2)).keep_alive(lease);
    assert!(renewal.is_err(), "{renewal:?}");
    let end = created.and_then(|_| stream.next()).unwrap_err();
    assert_eq!(end.code(), tonic::Code::Unavailable, "{end}");
}

#[test]
fn renewals_and_puts_pass_watches_that_use_all_streams_of_a_connection() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--max-concurrent-streams=2"));
    let proxy = grpc_proxy(&cluster, &[]);
    // Each caller has a stream of its own.
    let _streams = [&[][..], &[("hasleader", "true")]].map(|metadata| {
        let mut stream = WatchStream::open(&proxy, metadata);
        assert!(stream.create("a", 0).created);
        stream
    });
    let client = proxy.client();
    client.put("c", "").unwrap();
    client.grant(1, 600).unwrap();
    assert_eq!(client.keep_alive(1), Ok(600));
}
