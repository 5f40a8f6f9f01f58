//! Reports members that run etcd, such as one whose host has missed the move. They take no part in this cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_bootstrap::peer_client::ensure_no_etcd;
use etcd_gateway::AppState;
use etcd_membership::{Member, MemberId};
use etcd_metrics::families;
use etcd_transport::Dialer;
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// How often members without a connection are probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Registers the gauge `etcd_member_runs_etcd`, and returns the task that updates it.
pub fn monitor(state: &AppState, own: MemberId, dialer: Dialer) -> BoxFuture<'static, ()> {
    let (found, latest) = watch::channel(BTreeSet::<MemberId>::new());
    let views = state.views.clone();
    families::register(&state.registry, "etcd_peers", move |families| {
        let cluster = views.cluster();
        let latest = latest.borrow();
        let members = cluster.members.iter().map(|it| (it.id.to_string(), latest.contains(&it.id)));
        let members = Vec::from_iter(members);
        families.gauges(
            "etcd_member_runs_etcd",
            "Whether etcd, and not etcd-rust, answers at that member's peer URLs.",
            members.iter().map(|(id, runs)| (vec![("Remote", id.as_str())], (*runs).into())),
        );
    });
    let raft = state.raft.clone();
    Box::pin(async move {
        loop {
            sleep(PROBE_INTERVAL).await;
            let members = raft.members();
            let absent = members
                .iter()
                .filter(|peer| peer.id != own && !raft.is_active_since(peer.id, Instant::now()));
            let probes = absent.map(|peer| probe(&dialer, peer));
            let running = Vec::from_iter(join_all(probes).await.into_iter().flatten());
            let known = found.send_replace(running.iter().map(|peer| peer.id).collect());
            running.into_iter().filter(|peer| !known.contains(&peer.id)).for_each(warn);
        }
    })
}

/// Returns the member if it runs etcd.
async fn probe<'m>(dialer: &Dialer, peer: &'m Member) -> Option<&'m Member> {
    ensure_no_etcd(dialer, &[peer]).await.is_err().then_some(peer)
}

fn warn(peer: &Member) {
    tracing::warn!(
        remote_peer_id = %peer.id,
        name = peer.name,
        peer_urls = peer.peer_urls.join(","),
        "a member runs etcd, and takes no part in this cluster: stop that etcd, and start etcd-rust \
         on its data. If the cluster goes back to etcd, run `etcdutl rollback` here instead"
    );
}
