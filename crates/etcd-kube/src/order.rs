//! The order in which objects are written, so that running controllers find what each one depends on.

use std::collections::HashMap;

use crate::write::Write;

/// Chains of owners count up to this length, which also ends a cycle.
const MAX_DEPTH: usize = 16;
/// The kinds that run pods, which need their Secrets, ConfigMaps, claims and service accounts.
const WORKLOADS: [&str; 8] = [
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "Pod",
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
];

/// All writes of a stage must be done before the next stage begins. Those of one stage may run at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Deletions that free an address, which a later Service may take.
    Release,
    /// Namespaces and custom resource definitions.
    Container,
    /// Owners come before what they own, or the garbage collector would delete that.
    Object {
        /// The length of its chain of owners.
        depth: usize,
        /// Whether it runs pods.
        is_workload: bool,
    },
    /// An API server deletes an IPAddress whose Service is missing.
    Address,
    /// A volume whose claim is missing gets released, and perhaps erased.
    Volume,
    /// Owners are deleted first, or they would create their objects again.
    Deletion {
        /// The length of its chain of owners.
        depth: usize,
    },
}

/// The stage of each write.
pub fn stages(writes: &[&Write]) -> Vec<Stage> {
    let uid = |(at, write): (usize, &&Write)| Some((write.metadata()?.uid.clone(), at));
    let positions: HashMap<_, _> = writes.iter().enumerate().filter_map(uid).collect();
    let mut depths = Vec::from_iter(writes.iter().map(|write| assumed_depth(write)));
    for _ in 0..MAX_DEPTH {
        let depth = |(write, known): (&&Write, &usize)| {
            let owners = write.metadata().into_iter().flat_map(|it| &it.owner_references);
            let of_owners =
                owners.map(|owner| positions.get(&owner.uid).map_or(0, |at| depths[*at]));
            of_owners.max().map_or(*known, |depth| depth + 1)
        };
        let deeper = Vec::from_iter(writes.iter().zip(&depths).map(depth));
        if deeper == depths {
            break;
        }
        depths = deeper;
    }
    writes.iter().zip(depths).map(|(write, depth)| stage(write, depth)).collect()
}

/// The owners of an encrypted object are unknown, so it gets the depth that is usual for its kind.
fn assumed_depth(write: &Write) -> usize {
    let is_any = |kinds: &[&str]| write.metadata().is_none() && kinds.iter().any(|it| write.is(it));
    if is_any(&["ConfigMap", "Pod", "Secret"]) {
        MAX_DEPTH
    } else {
        usize::from(is_any(&["ControllerRevision", "EndpointSlice", "Job", "ReplicaSet"]))
    }
}

fn stage(write: &Write, depth: usize) -> Stage {
    match write.is_deletion {
        true if write.is_service() || write.is_ip_address() => Stage::Release,
        true => Stage::Deletion { depth },
        false if write.is_container() => Stage::Container,
        false if write.is_ip_address() => Stage::Address,
        false if write.is("PersistentVolume") => Stage::Volume,
        false => Stage::Object { depth, is_workload: WORKLOADS.iter().any(|kind| write.is(kind)) },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::samples;

    fn object(type_name: &str, uid: &str, owners: &[&str]) -> Vec<u8> {
        let owners = Vec::from_iter(owners.iter().map(|uid| json!({"uid": uid})));
        samples::json(type_name, json!({"metadata": {"uid": uid, "ownerReferences": owners}}))
    }

    fn put(type_name: &str, uid: &str, owners: &[&str]) -> Write {
        Write::new(b"/r/secrets/prod/a", None, Some(&object(type_name, uid, owners))).unwrap()
    }

    fn deletion(type_name: &str, uid: &str, owners: &[&str]) -> Write {
        Write::new(b"key", Some(&object(type_name, uid, owners)), None).unwrap()
    }

    #[test]
    fn each_object_follows_what_it_depends_on() {
        let ordered = [
            deletion("v1.Service", "old", &[]),
            put("v1.Namespace", "n", &[]),
            put("v1.ConfigMap", "c", &[]),
            put("apps/v1.Deployment", "d", &[]),
            put("apps/v1.ReplicaSet", "r", &["d"]),
            put("v1.Pod", "p", &["c", "r"]),
            Write::new(b"/r/secrets/prod/a", None, Some(b"k8s:enc:a:v1:k:")).unwrap(),
            put("networking.k8s.io/v1.IPAddress", "i", &[]),
            put("v1.PersistentVolume", "v", &[]),
            deletion("batch/v1.Job", "j", &[]),
            deletion("v1.Pod", "q", &["j"]),
        ];
        let found = stages(&Vec::from_iter(ordered.iter().rev()));
        assert!(found.is_sorted_by(|one, next| one > next), "{found:?}");
    }

    #[test]
    fn a_cycle_of_owners_ends() {
        let found = stages(&[&put("v1.Pod", "a", &["b"]), &put("v1.Pod", "b", &["a"])]);
        assert_eq!(found[0], found[1]);
    }
}
