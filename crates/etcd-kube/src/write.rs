//! A put or a deletion of one of Kubernetes' keys that bypasses the API server, and what speaks against it.

use crate::place::Place;
use crate::stored::{Encryption, Metadata, Stored};

/// The API servers agree on their compactions through this key, which is outside of their prefix.
pub const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The tables of the cluster IPs and of the node ports that are given out. Each is one value for all Services.
const RANGE_KEYS: [&[u8]; 2] = [b"/ranges/serviceips", b"/ranges/servicenodeports"];

/// A write of one of Kubernetes' keys. It needs a revision of its own, since Kubernetes resumes a watch after the
/// last revision that it has seen.
#[derive(Debug)]
pub struct Write {
    key: Vec<u8>,
    current: Option<Stored>,
    target: Option<Stored>,
    pub(crate) is_deletion: bool,
}

/// Why a key should stay as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Objection {
    /// The API servers keep this key up to date themselves, and an earlier value would be wrong.
    Bookkeeping,
    /// Deleting the key, or giving it another object of the same name, would skip the object's finalizers. Or the
    /// deletion would leave the objects of a namespace or definition behind.
    Finalizers,
    /// The object to delete is encrypted, so it may have finalizers.
    UnknownFinalizers,
}

impl Write {
    /// A write that replaces `current` by `target`, where `None` is an absent key. Returns `None` if neither the key
    /// nor a value is Kubernetes'.
    pub fn new(key: &[u8], current: Option<&[u8]>, target: Option<&[u8]>) -> Option<Write> {
        let is_deletion = target.is_none();
        let [current, target] = [current, target].map(|value| value.and_then(Stored::of));
        let is_kubernetes = current.is_some() || target.is_some() || key == COMPACTION_KEY;
        is_kubernetes.then(|| Write { key: key.to_vec(), current, target, is_deletion })
    }

    /// What the key says about the object.
    pub fn place(&self) -> Option<Place<'_>> {
        Place::guess(&self.key)
    }

    /// What speaks against the write, whatever else is written or stored.
    pub fn objection(&self) -> Option<Objection> {
        if self.key == COMPACTION_KEY || RANGE_KEYS.iter().any(|end| self.key.ends_with(end)) {
            return Some(Objection::Bookkeeping);
        }
        match self.metadata() {
            _ if !self.is_deletion => self.skips_finalizers().then_some(Objection::Finalizers),
            _ if self.is_container() => Some(Objection::Finalizers),
            Some(metadata) => (!metadata.finalizers.is_empty()).then_some(Objection::Finalizers),
            None => Some(Objection::UnknownFinalizers),
        }
    }

    /// Whether a put replaces an object with finalizers by one with another UID. To Kubernetes that is a deletion: the
    /// volume of a claim, for example, is released and erased. A namespace or definition keeps its objects by name.
    fn skips_finalizers(&self) -> bool {
        let sides = [&self.current, &self.target].map(|side| side.as_ref()?.metadata());
        let [Some(current), Some(target)] = sides else { return false };
        current.uid != target.uid && !current.finalizers.is_empty() && !self.is_container()
    }

    /// Whether the object is a Lease, whose earlier value would give it back to its former holder.
    pub fn is_lock(&self) -> bool {
        self.is("Lease")
    }

    /// Whether the write takes back the mark for deletion of an object that still exists.
    pub fn ends_termination(&self) -> bool {
        let is_terminating = |side: &Option<Stored>| side.as_ref().map(Stored::is_terminating);
        is_terminating(&self.current) == Some(true) && is_terminating(&self.target) == Some(false)
    }

    /// The prefix of the keys of the object's resource, and how the new value is encrypted. Unless that resource is
    /// empty, an API server is only known to read the value if another one there is encrypted in the same way.
    ///
    /// `None` if there is nothing to check, as when the current value is such a one.
    pub fn needed_encryption(&self) -> Option<(&[u8], Option<&Encryption>)> {
        fn encryption(stored: &Stored) -> Option<&Encryption> {
            if let Stored::Encrypted(encryption) = stored { Some(encryption) } else { None }
        }
        let needed = encryption(self.target.as_ref()?);
        if self.current.as_ref().is_some_and(|current| encryption(current) == needed) {
            return None;
        }
        let end = match self.place() {
            Some(place) => place.prefix.len() + 1 + place.directory.len(),
            // Other programs keep manifests under keys of their own.
            None if needed.is_none() => return None,
            None => self.key.iter().rposition(|byte| *byte == b'/')?,
        };
        Some((&self.key[..=end], needed))
    }

    /// The arguments by which kubectl finds the object.
    pub fn arguments(&self) -> Vec<String> {
        match (self.place(), self.stored()) {
            (Some(place), _) => place.arguments(),
            (None, Some(Stored::Plain(head))) => {
                let Metadata { name, namespace, .. } = &head.metadata;
                let mut words = vec![format!("{}/{name}", head.kind.to_lowercase())];
                if !namespace.is_empty() {
                    words.extend(["-n".to_owned(), namespace.clone()]);
                }
                words
            }
            (None, _) => vec![String::from_utf8_lossy(&self.key).into_owned()],
        }
    }

    /// Whether the object is a Service.
    pub fn is_service(&self) -> bool {
        self.is("Service")
    }

    /// Whether the object is an IPAddress, which reserves a cluster IP.
    pub fn is_ip_address(&self) -> bool {
        self.is("IPAddress")
    }

    /// Whether the object has this built-in kind.
    pub(crate) fn is(&self, kind: &str) -> bool {
        match self.stored() {
            Some(Stored::Plain(head)) => head.is(kind),
            _ => self.place().is_some_and(|place| place.is(kind)),
        }
    }

    pub(crate) fn is_container(&self) -> bool {
        self.is("Namespace") || self.is("CustomResourceDefinition")
    }

    /// `None` if it is encrypted.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        self.stored()?.metadata()
    }

    /// The object that is written, or else the one that is deleted.
    fn stored(&self) -> Option<&Stored> {
        self.target.as_ref().or(self.current.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::samples;

    const ENCRYPTED: &[u8] = b"k8s:enc:aescbc:v1:old:\xff";

    #[test]
    fn deletions_that_skip_work_and_writes_of_bookkeeping_meet_objections() {
        let plain = |type_name| samples::json(type_name, json!({}));
        let held = samples::json("v1.Pod", json!({"metadata": {"finalizers": ["f"]}}));
        let cases: [(&str, &[u8], _); _] = [
            ("/r/pods/prod/a", &plain("v1.Pod"), None),
            ("/r/pods/prod/a", &held, Some(Objection::Finalizers)),
            ("/r/namespaces/a", &plain("v1.Namespace"), Some(Objection::Finalizers)),
            ("/r/namespaces/a", ENCRYPTED, Some(Objection::Finalizers)),
            ("/r/example.com/namespaces/a", &plain("example.com/v1.Namespace"), None),
            ("/r/secrets/prod/a", ENCRYPTED, Some(Objection::UnknownFinalizers)),
            ("/r/ranges/servicenodeports", ENCRYPTED, Some(Objection::Bookkeeping)),
            ("compact_rev_key", b"7", Some(Objection::Bookkeeping)),
        ];
        for (key, value, expected) in cases {
            let objection =
                |current, target| Write::new(key.as_bytes(), current, target).unwrap().objection();
            assert_eq!(objection(Some(value), None), expected, "{key}");
            assert_eq!(
                objection(None, Some(value)),
                expected.filter(|it| *it == Objection::Bookkeeping)
            );
        }
        assert!(Write::new(b"/app/ranges/serviceips", Some(b"1"), None).is_none());
    }

    #[test]
    fn an_object_with_finalizers_is_not_replaced_by_another_of_its_name() {
        let objection = |type_name, uid, finalizers: &[&str]| {
            let metadata = json!({"uid": uid, "finalizers": finalizers});
            let current = samples::json(type_name, json!({"metadata": metadata}));
            let target = samples::json(type_name, json!({"metadata": {"uid": "old"}}));
            Write::new(b"key", Some(&current), Some(&target)).unwrap().objection()
        };
        assert_eq!(objection("v1.Pod", "new", &["f"]), Some(Objection::Finalizers));
        assert_eq!(objection("v1.Pod", "old", &["f"]), None);
        assert_eq!(objection("v1.Pod", "new", &[]), None);
        assert_eq!(objection("v1.Namespace", "new", &["f"]), None);
    }

    #[test]
    fn the_encryption_is_compared_within_the_resource() {
        let key = b"/r/secrets/prod/a";
        let restored = Write::new(key, None, Some(ENCRYPTED)).unwrap();
        let old = Encryption::of(ENCRYPTED);
        assert_eq!(restored.needed_encryption(), Some((&b"/r/secrets/"[..], old.as_ref())));
        assert_eq!(
            Write::new(key, Some(ENCRYPTED), Some(ENCRYPTED)).unwrap().needed_encryption(),
            None
        );
    }
}
