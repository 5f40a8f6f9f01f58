//! Starts a prepared cluster one member at a time, as kubeadm does. Each member's `--initial-cluster`
//! lists only itself and those before it.

use crate::wait::eventually;
use crate::{Client, Cluster, Failure, Member};

/// Bootstraps a cluster of the first `count` members.
pub fn found(cluster: &mut Cluster, count: usize) {
    let founders = &mut cluster.members[..count];
    let initial_cluster = initial_cluster(&*founders);
    for member in &mut *founders {
        member.set_flag("--initial-cluster", &initial_cluster);
        member.start();
    }
    founders.iter().for_each(Member::wait_until_ready);
}

/// Adds each stopped member through member `via`, and starts it.
///
/// # Panics
///
/// When one cannot be added, or does not become ready.
pub fn add_stopped(cluster: &mut Cluster, via: usize) {
    let client = cluster.members[via].client();
    while let Some(index) = cluster.members.iter().position(|member| !member.is_started()) {
        let new = &cluster.members[index];
        let running = || cluster.members.iter().filter(|member| member.is_started());
        // A request that fails may still take effect, and the new member may ask any other.
        eventually("the addition of a member", || {
            let _ = add(&client, new);
            running().all(|member| lists(member, new)).then_some(())
        });
        let initial_cluster = initial_cluster(running().chain([new]));
        let new = &mut cluster.members[index];
        new.set_flag("--initial-cluster", &initial_cluster);
        new.set_flag("--initial-cluster-state", "existing");
        new.start_serving();
    }
}

/// Whether a member has the flag of a read replica.
pub fn is_replica(member: &Member) -> bool {
    member.arguments.iter().any(|flag| flag == "--read-replica=true")
}

/// Adds a read replica as a learner, and any other member as a voter.
pub(crate) fn add(client: &Client, new: &Member) -> Result<(), Failure> {
    let add = if is_replica(new) { Client::add_learner } else { Client::add_member };
    add(client, new.advertised_peer_url()).map(drop)
}

/// Gives a member the flags for joining a running cluster of all members.
pub fn set_joining_flags(cluster: &mut Cluster, index: usize) {
    let initial_cluster = initial_cluster(&cluster.members);
    cluster.members[index].set_flag("--initial-cluster", &initial_cluster);
    cluster.members[index].set_flag("--initial-cluster-state", "existing");
}

/// Whether `member` has `other` in its member list.
pub fn lists(member: &Member, other: &Member) -> bool {
    let listed = member.client().members().unwrap_or_default().members;
    listed.iter().any(|listed| listed.peer_urls == [other.advertised_peer_url()])
}

/// The value of `--initial-cluster` that lists these members.
pub(crate) fn initial_cluster<'m>(members: impl IntoIterator<Item = &'m Member>) -> String {
    let entries = members.into_iter().map(|it| format!("{}={}", it.name, it.advertised_peer_url()));
    entries.collect::<Vec<_>>().join(",")
}
