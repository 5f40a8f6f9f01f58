//! Keeps two Services from sharing a cluster IP or a node port, and restores the IPAddresses of restored Services.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use etcd_cli::quote;
use etcd_client_core::key_range::successor;
use etcd_console::Result;
use etcd_console::output::word;
use etcd_kube::{Address, Conflict, Place, Services};

use super::{Findings, current};
use crate::past::keys::Keys;
use crate::past::reader::{PastReader, Values};
use crate::undo::snapshot::Snapshot;
use crate::undo::step::{Status, Step};

/// Where IPAddresses are found that the command line does not name.
#[derive(Clone, Copy)]
pub(crate) enum Past<'p> {
    Revision(i64),
    Snapshot(&'p Snapshot<'p>),
    Nowhere,
}

/// Checks the Services of each Kubernetes cluster in the plan.
pub(super) async fn check(
    reader: &PastReader,
    steps: &mut Vec<Step>,
    past: Past<'_>,
    findings: &mut Findings,
) {
    let objects = steps.iter().filter_map(Step::planned_object);
    let relevant = objects.filter(|write| write.is_service() || write.is_ip_address());
    let prefixes =
        BTreeSet::from_iter(relevant.filter_map(|write| Some(write.place()?.prefix.to_owned())));
    for prefix in prefixes {
        let directory = Services::directory(&prefix);
        let mut services = Services::default();
        let read = current::scan(reader, directory.as_bytes(), |kv| {
            services.insert(&kv.key, Some(&kv.value));
            ControlFlow::Continue(())
        });
        if let Err(error) = read.await {
            let directory = quote(&directory);
            findings.doubts.push(format!(
                "cannot see which addresses the Services under {directory} have: {error}"
            ));
            continue;
        }
        let planned = mark_conflicts(&prefix, &services, steps, findings);
        let mut parents = BTreeMap::new();
        for (key, address) in services.gained(&planned) {
            match address.key(&prefix) {
                Some(reservation) => drop(parents.insert(Bytes::from(reservation), key)),
                None => findings.notes.push(format!(
                    "For {}, {address} is not reserved until kube-apiserver repairs its table of ports, which \
                     it does every three minutes. Give out no node port before that.",
                    name(key)
                )),
            }
        }
        parents.retain(|key, _| steps.binary_search_by(|step| step.key.cmp(key)).is_err());
        match reservations(reader, past, &parents).await {
            Ok(more) => steps.extend(more),
            Err(failure) => findings.notes.push(format!(
                "kube-apiserver must create the IPAddresses anew, since they cannot be read: {}",
                failure.message
            )),
        }
        steps.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

/// A running API server may create the IPAddress of a restored Service first. That is no conflict.
pub(crate) async fn accept_repairs(reader: &PastReader, steps: &mut [Step]) {
    let is_address = |step: &Step| step.kubernetes.as_ref().is_some_and(|it| it.is_ip_address());
    let overtaken = Vec::from_iter(
        steps.iter_mut().filter(|it| it.status == Status::Changed && is_address(it)),
    );
    let Ok(Some(now)) = reader.values(overtaken.iter().map(|it| it.key.clone()).collect(), 0).await
    else {
        return;
    };
    for step in overtaken {
        let [wanted, found] = [step.target.as_ref(), now.get(&step.key)]
            .map(|kv| Services::parent(&step.key, &kv?.value));
        if wanted.is_some() && wanted == found {
            step.status = Status::Repaired;
        }
    }
}

/// Marks the Services and IPAddresses that would take another Service's address. Returns the Services that are written.
fn mark_conflicts(
    prefix: &str,
    services: &Services,
    steps: &mut [Step],
    findings: &mut Findings,
) -> Services {
    let directory = Services::directory(prefix);
    let mut planned = Services::default();
    for step in steps
        .iter()
        .filter(|it| it.status == Status::Planned && it.key.starts_with(directory.as_bytes()))
    {
        planned.insert(&step.key, step.target.as_ref().map(|kv| &kv.value[..]));
    }
    for Conflict { key, address, holder } in services.remove_conflicts(&mut planned) {
        let at = steps.binary_search_by(|step| step.key[..].cmp(&key)).expect("it is a step");
        steps[at].status = Status::AddressTaken;
        findings.doubts.push(format!(
            "{} would share {address} with {}, so only the other keys can be written",
            name(&key),
            name(&holder)
        ));
    }
    let holders = services.holders(&planned);
    for step in steps {
        let place = step
            .planned_object()
            .filter(|write| write.is_ip_address())
            .and_then(|write| write.place());
        let Some(place) = place.filter(|place| place.prefix == prefix) else { continue };
        let Some(holders) = holders.get(&Address::ClusterIp(place.name.to_owned())) else {
            continue;
        };
        let parent = step.target.as_ref().and_then(|kv| Services::parent(&step.key, &kv.value));
        if !parent.is_some_and(|parent| holders.contains(&&parent[..])) {
            step.status = Status::AddressTaken;
        }
    }
    planned
}

/// The steps that restore IPAddresses. `parents` has the key of each, and that of its Service.
async fn reservations(
    reader: &PastReader,
    past: Past<'_>,
    parents: &BTreeMap<Bytes, &[u8]>,
) -> Result<Vec<Step>> {
    let keys = BTreeSet::from_iter(parents.keys().cloned());
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(Vec::new()) };
    let earlier = match past {
        Past::Revision(revision) => {
            reader.values(keys.clone(), revision).await?.unwrap_or_default()
        }
        Past::Snapshot(snapshot) => snapshot.read(&Keys::range(first.clone(), successor(last)))?.1,
        Past::Nowhere => Values::new(),
    };
    let now = reader.values(keys, reader.current).await?.unwrap_or_default();
    let missing = earlier.into_values().filter(|kv| {
        let parent = Services::parent(&kv.key, &kv.value);
        !now.contains_key(&kv.key)
            && parent.is_some_and(|it| parents.get(&kv.key) == Some(&&it[..]))
    });
    Ok(missing.filter_map(|kv| Step::new(None, Some(kv))).collect())
}

fn name(key: &[u8]) -> String {
    Place::guess(key).map_or_else(|| word(key), |place| place.to_string())
}
