//! Who answers at the endpoints of the command. The members' advertised URLs may be of no use from here.

use std::collections::BTreeMap;
use std::slice;

use etcd_client_core::Client;
use etcd_client_core::metrics_urls::MetricsUrls;
use etcd_proto::etcdserverpb as pb;
use futures_util::future::join_all;

use super::sample::Sample;

pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) sample: Sample,
}

pub(super) async fn look(client: &Client, metrics_urls: &MetricsUrls) -> Vec<Endpoint> {
    join_all(client.config.endpoints.iter().map(async |url| {
        let sample = Sample::take(
            client,
            slice::from_ref(url),
            &metrics_urls.of_endpoint(url, &client.config.endpoints),
            client.config.command_timeout,
        )
        .await;
        Endpoint { url: url.clone(), sample }
    }))
    .await
}

/// The members that answer, by id. Each has its endpoint as its name and its client URL.
pub(super) fn members(endpoints: &[Endpoint]) -> BTreeMap<u64, pb::Member> {
    let members = endpoints.iter().filter_map(|Endpoint { url, sample }| {
        let (id, is_learner) = (sample.id()?, sample.is_set("etcd_server_is_learner"));
        let (name, client_urls) = (url.clone(), vec![url.clone()]);
        Some((id, pb::Member { id, name, client_urls, is_learner, peer_urls: Vec::new() }))
    });
    members.collect()
}

/// The endpoints whose member is not one of the `members` of `cluster`.
pub(super) fn strangers(
    endpoints: &[Endpoint],
    cluster: Option<u64>,
    members: &[pb::Member],
) -> Vec<String> {
    let is_stranger = |Endpoint { sample, .. }: &&Endpoint| {
        sample.id().is_some_and(|id| members.iter().all(|member| member.id != id))
            || sample.cluster_id().zip(cluster).is_some_and(|(own, listed)| own != listed)
    };
    endpoints.iter().filter(is_stranger).map(|endpoint| endpoint.url.clone()).collect()
}
