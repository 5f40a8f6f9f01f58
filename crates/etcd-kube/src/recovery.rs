//! Decides which objects come back when a deletion is undone.

use std::collections::{BTreeSet, HashMap};

use etcd_input::printable;

use crate::object::Object;
use crate::place::Place;
use crate::resource::Resource;
use crate::stored::{Metadata, Stored};

const RECLAIM_POLICY: &str = "/spec/persistentVolumeReclaimPolicy";

/// An object that has changed since the deletion began.
#[derive(Debug)]
pub struct Changed<'v> {
    place: Place<'v>,
    before: &'v [u8],
    now: Option<&'v [u8]>,
    stored_before: Stored,
    stored_now: Option<Stored>,
    /// Set it if the current value was written after the deleted object had come back.
    pub is_after_return: bool,
}

/// What undoes a deletion.
#[derive(Debug, Default)]
pub struct Recovery {
    /// The positions of the objects that get their earlier values.
    pub restored: BTreeSet<usize>,
    /// A sentence on each thing that does not come back, or may not.
    pub losses: Vec<String>,
    /// Whether running controllers could delete the objects again, or erase a volume.
    pub needs_stopped_controllers: bool,
}

impl<'v> Changed<'v> {
    /// `None` if the earlier value is not Kubernetes', or was marked for deletion already.
    pub fn new(place: Place<'v>, before: &'v [u8], now: Option<&'v [u8]>) -> Option<Changed<'v>> {
        let stored_before = Stored::of(before).filter(|it| !it.is_terminating())?;
        let stored_now = now.and_then(Stored::of);
        Some(Changed { place, before, now, stored_before, stored_now, is_after_return: false })
    }

    /// Whether the same object still exists, and is marked for deletion.
    fn is_terminating(&self) -> bool {
        self.same_now().is_some_and(Stored::is_terminating)
    }

    /// The current value, unless that is another object of the same name.
    fn same_now(&self) -> Option<&Stored> {
        let uid = |stored: &Stored| stored.metadata().map(|it| it.uid.clone());
        self.stored_now.as_ref().filter(|now| uid(now) == uid(&self.stored_before))
    }

    fn is_encrypted_now(&self) -> bool {
        matches!(self.stored_now, Some(Stored::Encrypted(_)))
    }

    fn metadata(&self) -> Option<&Metadata> {
        self.stored_before.metadata()
    }

    fn owners(&self) -> impl Iterator<Item = &str> {
        self.metadata().into_iter().flat_map(|it| &it.owner_references).map(|it| it.uid.as_str())
    }
}

impl Recovery {
    /// Brings back the object at position `root`, all that it contained or owned, and the volumes of their claims.
    pub fn of(objects: &[Changed], root: usize) -> Recovery {
        let family = family(objects, root);
        let is_under_way = objects[root].is_terminating();
        let mut recovery = Recovery::default();
        for (at, object) in objects.iter().enumerate() {
            let place = object.place;
            if !family.contains(&at) {
                let may_be_owned =
                    object.metadata().is_none() && place.namespace == objects[root].place.namespace;
                if may_be_owned && object.now.is_none() {
                    recovery.losses.push(format!(
                        "{place} stays deleted: it is encrypted, so its owners are unknown."
                    ));
                }
            // An encrypted object hides its mark, but only the deletion has changed it until the root came back.
            } else if object.now.is_none()
                || object.is_terminating()
                || object.is_encrypted_now() && !object.is_after_return
            {
                recovery.restored.insert(at);
                recovery.losses.extend(loss_outside(object));
            }
        }
        // An interrupted undo may have restored an owner or a claim, but not what depends on it.
        let is_back =
            |at: &&usize| recovery.restored.contains(at) || objects[**at].same_now().is_some();
        let uids = BTreeSet::from_iter(
            family.iter().filter(is_back).filter_map(|at| Some(&*objects[*at].metadata()?.uid)),
        );
        // The garbage collector remembers which owners it has seen deleted.
        let has_owned =
            recovery.restored.iter().any(|at| objects[*at].owners().any(|uid| uids.contains(uid)));
        recovery.needs_stopped_controllers =
            has_owned || is_under_way && objects[root].place.is("Namespace");
        for (at, volume) in objects
            .iter()
            .enumerate()
            .filter(|(at, it)| *at != root && it.place.is("PersistentVolume"))
        {
            recovery.add_volume(at, volume, &uids);
        }
        recovery
    }

    /// Binds a volume again if its claim is among the `uids` that are back, unless its storage may be gone.
    fn add_volume(&mut self, at: usize, volume: &Changed, uids: &BTreeSet<&str>) {
        let Ok(before) = Object::decode(volume.before) else { return };
        let claim_uid = before.text("/spec/claimRef/uid");
        if !uids.contains(claim_uid) {
            return;
        }
        let [namespace, name] =
            ["namespace", "name"].map(|it| before.text(&format!("/spec/claimRef/{it}")));
        let claim =
            format!("persistentvolumeclaim/{} -n {}", printable(name), printable(namespace));
        let is_erased = before.text(RECLAIM_POLICY) != "Retain";
        let now = volume
            .now
            .filter(|_| !volume.is_terminating())
            .and_then(|now| Object::decode(now).ok());
        let fate = match now {
            Some(now) if now.text("/spec/claimRef/uid") == claim_uid => {
                // An earlier undo has bound it, or it was never released.
                if now.text("/status/phase") == "Bound" {
                    self.needs_stopped_controllers |= !self.restored.is_empty();
                    return;
                }
                self.restored.insert(at);
                self.needs_stopped_controllers = true;
                if !is_erased {
                    return;
                }
                "is bound again, but its provisioner may have begun to erase it. Check its data"
            }
            Some(_) => "has been freed, or given to another claim",
            None if is_erased => {
                "is deleted, and its data are erased. Delete the claim and create it anew, or restore the volume from \
                 its own backup"
            }
            None => {
                "is deleted, but its storage was retained. `etcdctl kube undo` can bring that volume back too"
            }
        };
        self.losses.push(format!("{}, the volume of {claim}, {fate}.", volume.place));
    }
}

/// The positions of the root, of what it contains as a namespace or definition, and of all that those own.
fn family(objects: &[Changed], root: usize) -> BTreeSet<usize> {
    let Changed { place: root_place, before, .. } = &objects[root];
    let defined =
        Resource::defined_by(before).filter(|_| root_place.is("CustomResourceDefinition"));
    let is_contained = |place: &Place| {
        root_place.is("Namespace") && place.belongs_to(root_place.name)
            || defined.as_ref().is_some_and(|resource| resource.directory == place.directory)
    };
    let mut owned = HashMap::<_, Vec<_>>::new();
    for (at, object) in objects.iter().enumerate() {
        object.owners().for_each(|uid| owned.entry(uid).or_default().push(at));
    }
    let mut pending = Vec::from_iter(
        (0..objects.len()).filter(|at| *at == root || is_contained(&objects[*at].place)),
    );
    let mut family = BTreeSet::new();
    while let Some(at) = pending.pop() {
        family.insert(at);
        pending.extend(
            objects[at].metadata().and_then(|it| owned.remove(&*it.uid)).unwrap_or_default(),
        );
    }
    family
}

/// What the deletion of a restored object may have destroyed outside of the cluster.
fn loss_outside(object: &Changed) -> Option<String> {
    let place = object.place;
    let has = |kind, pointer, text| {
        place.is(kind) && Object::decode(object.before).is_ok_and(|it| it.text(pointer) == text)
    };
    if has("Service", "/spec/type", "LoadBalancer") {
        Some(format!("{place} may get a new load balancer, with another address."))
    } else if has("PersistentVolume", RECLAIM_POLICY, "Delete") {
        Some(format!("{place} comes back, but its data may be erased."))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use serde_json::{Value, json};

    use super::*;
    use crate::samples;

    /// A key without its prefix, and its values before the deletion and now.
    type Sample = (&'static str, Vec<u8>, Option<Vec<u8>>);

    fn value(metadata: Value) -> Vec<u8> {
        samples::json("v1.Any", json!({"metadata": metadata}))
    }

    fn deleted(key: &'static str, uid: &str, owner: &str) -> Sample {
        (key, value(json!({"uid": uid, "ownerReferences": [{"uid": owner}]})), None)
    }

    fn terminating(key: &'static str, uid: &str) -> Sample {
        (
            key,
            value(json!({"uid": uid})),
            Some(value(json!({"uid": uid, "deletionTimestamp": "t"}))),
        )
    }

    fn volume(claim: &str, phase: &str) -> Vec<u8> {
        let spec = json!({"claimRef": {"namespace": "prod", "name": "data", "uid": claim}});
        samples::json("v1.PersistentVolume", json!({"spec": spec, "status": {"phase": phase}}))
    }

    /// The first sample is the root.
    fn check(samples: &[Sample], expected: Expect) {
        let objects = Vec::from_iter(samples.iter().map(|(key, before, now)| {
            Changed::new(Place::below("", key.as_bytes()).unwrap(), before, now.as_deref()).unwrap()
        }));
        let recovery = Recovery::of(&objects, 0);
        let mut lines =
            Vec::from_iter(recovery.restored.iter().map(|at| samples[*at].0.to_owned()));
        lines.extend(recovery.losses);
        lines.push(format!("stop controllers: {}", recovery.needs_stopped_controllers));
        expected.assert_eq(&lines.join("\n"));
    }

    #[test]
    fn an_object_brings_back_what_it_owned() {
        let samples = [
            deleted("/deployments/prod/web", "d", "none"),
            deleted("/pods/prod/web-1-a", "p", "r"),
            deleted("/replicasets/prod/web-1", "r", "d"),
            deleted("/pods/prod/other", "o", "none"),
            ("/secrets/prod/tls", b"k8s:enc:a:v1:k:".to_vec(), None),
        ];
        check(
            &samples,
            expect![[r#"
            /deployments/prod/web
            /pods/prod/web-1-a
            /replicasets/prod/web-1
            secret/tls -n prod stays deleted: it is encrypted, so its owners are unknown.
            stop controllers: true"#]],
        );
        check(
            &samples[3..4],
            expect![[r#"
            /pods/prod/other
            stop controllers: false"#]],
        );
    }

    #[test]
    fn a_second_run_binds_the_volumes_of_the_claims_that_the_first_has_restored() {
        let now =
            |key, uid, now| (key, value(json!({"uid": uid})), Some(value(json!({"uid": now}))));
        let samples = [
            now("/namespaces/prod", "n", "n"),
            now("/persistentvolumeclaims/prod/data", "c", "c"),
            now("/persistentvolumeclaims/prod/anew", "old", "new"),
            ("/persistentvolumes/released", volume("c", "Bound"), Some(volume("c", "Released"))),
            ("/persistentvolumes/bound", volume("c", "Bound"), Some(volume("c", "Bound"))),
            ("/persistentvolumes/former", volume("old", "Bound"), Some(volume("old", "Released"))),
        ];
        check(
            &samples,
            expect![[r#"
            /persistentvolumes/released
            persistentvolume/released, the volume of persistentvolumeclaim/data -n prod, is bound again, but its provisioner may have begun to erase it. Check its data.
            stop controllers: true"#]],
        );
    }

    #[test]
    fn a_namespace_brings_back_its_objects_and_binds_the_volumes_that_are_left() {
        let samples = [
            terminating("/namespaces/prod", "n"),
            terminating("/persistentvolumeclaims/prod/data", "c"),
            (
                "/secrets/prod/held",
                b"k8s:enc:a:v1:k:1".to_vec(),
                Some(b"k8s:enc:a:v1:k:2".to_vec()),
            ),
            ("/configmaps/prod/live", value(json!({"uid": "1"})), Some(value(json!({"uid": "2"})))),
            deleted("/pods/prod-eu/web", "p", "none"),
            ("/persistentvolumes/released", volume("c", "Bound"), Some(volume("c", "Released"))),
            ("/persistentvolumes/erased", volume("c", "Bound"), None),
            ("/persistentvolumes/taken", volume("c", "Bound"), Some(volume("other", "Bound"))),
            ("/persistentvolumes/unrelated", volume("other", "Bound"), None),
        ];
        check(
            &samples,
            expect![[r#"
            /namespaces/prod
            /persistentvolumeclaims/prod/data
            /secrets/prod/held
            /persistentvolumes/released
            persistentvolume/released, the volume of persistentvolumeclaim/data -n prod, is bound again, but its provisioner may have begun to erase it. Check its data.
            persistentvolume/erased, the volume of persistentvolumeclaim/data -n prod, is deleted, and its data are erased. Delete the claim and create it anew, or restore the volume from its own backup.
            persistentvolume/taken, the volume of persistentvolumeclaim/data -n prod, has been freed, or given to another claim.
            stop controllers: true"#]],
        );
    }
}
