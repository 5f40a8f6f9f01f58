//! Checks the members when all faults are healed and the clients have stopped.

use etcd_proto::etcdserverpb::RangeRequest;

use super::event_log::State;
use super::nemesis::Nemesis;
use super::violation::{Property, Violation, first_difference};
use crate::{Client, Member, Resources};

/// What a member may hold beyond what it held before the faults: connections of another role, files
/// of its storage, idle threads, and its caches.
const SPARE: Resources = Resources { sockets: 20, files: 40, threads: 16, memory_kib: 96 << 10 };

/// Waits until all leases have expired and all watchers have caught up. Then each member must have
/// the keys of the event log, and the same hash.
pub(super) fn check_agreement(nemesis: &Nemesis) -> Result<(), Violation> {
    let clients: Vec<Client> = nemesis.cluster.members.iter().map(Member::client).collect();
    nemesis.wait(Property::LeaseLifetime, "the expiry of all leases", || {
        clients.iter().all(|client| client.leases().is_ok_and(|ids| ids.is_empty())).then_some(())
    })?;
    let revision = nemesis.wait(Property::Recovery, "a put", || clients[0].put("end", "").ok())?;
    nemesis.wait(Property::WatchOrder, &format!("revision {revision} at all watchers"), || {
        nemesis.history.lock().watchers.iter().all(|next| *next > revision).then_some(())
    })?;
    let mut expected = State::new();
    for (_, events) in nemesis.history.lock().events.iter().take_while(|(at, _)| *at <= revision) {
        events.apply(&mut expected);
    }
    let all =
        RangeRequest { key: "\0".into(), range_end: "\0".into(), revision, ..Default::default() };
    for (member, client) in nemesis.cluster.members.iter().zip(&clients) {
        let kvs =
            nemesis.wait(Property::Recovery, "a range", || client.range(all.clone()).ok())?.kvs;
        if let Some(difference) = first_difference(kvs, expected.values().cloned()) {
            let evidence = format!("{} has {difference} at revision {revision}", member.name);
            return Err(Property::Agreement.violated(evidence));
        }
    }
    // A late compaction may reach the members at different times.
    nemesis.wait(Property::Agreement, "equal hashes", || {
        let hashes = clients.iter().map(|client| Some(client.hash_kv(revision).ok()?.hash));
        let hashes: Vec<u32> = hashes.collect::<Option<_>>()?;
        hashes.iter().all(|hash| *hash == hashes[0]).then_some(())
    })
}

/// Waits until no member holds much more than `before`.
pub(super) fn check_resources(nemesis: &Nemesis, before: Resources) -> Result<(), Violation> {
    nemesis.cluster.members.iter().try_for_each(|member| {
        let now = || Resources::of(member.process());
        let condition = format!("{} to return from {:?} to {before:?}", member.name, now());
        nemesis.wait(Property::NoLeak, &condition, || now().is_within(before, SPARE).then_some(()))
    })
}
