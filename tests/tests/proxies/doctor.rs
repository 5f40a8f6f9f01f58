//! `etcdctl doctor` cannot see the members through the gRPC proxy.

use super::setup::{grpc_proxy, single};
use etcd_tests::Etcdctl;

#[test]
fn a_proxy_is_not_taken_for_a_cluster_without_a_quorum() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let etcdctl = Etcdctl::ours().with_endpoints(&[&proxy.client_url]);
    let output = etcdctl.run(&["doctor"], "");
    assert!(String::from_utf8_lossy(&output.stderr).contains("is a gRPC proxy"), "{output:?}");
}
