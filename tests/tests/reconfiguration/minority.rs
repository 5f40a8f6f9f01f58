//! A leader that keeps a follower but loses its quorum steps down.

use super::recovery::Writes;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_tests::stalled_clients::watch_from;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, ClusterConfig};
use futures_util::stream::{self, StreamExt as _};
use tonic::transport::Endpoint;

#[test]
fn watches_that_require_a_leader_end_on_the_small_side_of_a_split() {
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts().size(5));
    let mut members = [0, 1, 2, 3, 4];
    members.rotate_left(cluster.leader());
    let (minority, majority) = members.split_at(2);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let mut watches = Vec::new();
        for &index in minority {
            let endpoint = Endpoint::from_shared(cluster.members[index].client_url.clone());
            let mut client = WatchClient::new(endpoint.expect("a URL").connect_lazy());
            let requests = stream::iter([watch_from("a", "", 0)]).chain(stream::pending());
            let mut request = tonic::Request::new(requests);
            request.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
            let mut watch = client.watch(request).await.expect("a stream").into_inner();
            assert!(watch.message().await.expect("a response").is_some_and(|it| it.created));
            watches.push(watch);
        }
        let network = cluster.network.as_ref().expect("the members have namespaces");
        for &one in minority {
            for &other in majority {
                network.block(one, other);
                network.block(other, one);
            }
        }
        for mut watch in watches {
            let end =
                tokio::time::timeout(PATIENCE, watch.message()).await.expect("the watch ends");
            assert_eq!(end.expect_err("no event").message(), "etcdserver: no leader");
        }
    });
    Writes::through(&cluster.members[majority[0]], "key/", 1);
}
