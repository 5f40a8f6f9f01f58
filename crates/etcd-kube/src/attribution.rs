//! Decides whether the changes of an object are those of one field manager.

use crate::comparison::Comparison;
use crate::stored::Stored;

/// Who has changed an object over some time, as far as one manager is concerned.
#[derive(Debug, Default)]
pub struct Attribution {
    has_own: bool,
    has_foreign: bool,
    has_unknown: bool,
}

/// Whether taking an object back takes back just the changes of the manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Only the manager has changed it, apart from its status.
    Own,
    /// Another manager has changed it too.
    Shared,
    /// A change has no manager, as when the object was deleted or is encrypted.
    Unknown,
    /// The manager has not changed it.
    Foreign,
}

impl Attribution {
    /// Notes a write that has replaced `old` by `new`, where `None` is an absent key.
    pub fn add(&mut self, manager: &str, old: Option<&[u8]>, new: Option<&[u8]>) {
        let comparison = Comparison::new(old, new);
        if comparison.as_ref().is_some_and(|it| it.is_status_only || it.is_by_status_writers) {
            return;
        }
        let managers = comparison.map(|it| it.managers).unwrap_or_default();
        self.has_own |= managers.iter().any(|it| it == manager);
        self.has_foreign |= managers.iter().any(|it| it != manager);
        if managers.is_empty() {
            // Each rollout deletes pods. What has an owner is left to the owner's controller.
            let stored = old.and_then(Stored::of);
            let is_owned = stored
                .as_ref()
                .and_then(Stored::metadata)
                .is_some_and(|it| !it.owner_references.is_empty());
            self.has_foreign |= is_owned;
            self.has_unknown |= !is_owned;
        }
    }

    /// Notes a write whose earlier value cannot be read.
    pub fn add_unknown(&mut self) {
        self.has_unknown = true;
    }

    /// The verdict on all noted writes.
    pub fn verdict(&self) -> Verdict {
        match self {
            Attribution { has_unknown: true, .. } => Verdict::Unknown,
            Attribution { has_own: false, .. } => Verdict::Foreign,
            Attribution { has_foreign: true, .. } => Verdict::Shared,
            Attribution { .. } => Verdict::Own,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::samples;

    /// The verdict for `helm` on writes by these managers. `status` writes through that subresource, and `-` deletes.
    fn verdict(writers: &[&str]) -> Verdict {
        let mut attribution = Attribution::default();
        let mut old = Some(samples::json("v1.Pod", json!({})));
        for (time, writer) in writers.iter().enumerate() {
            let subresource = Some(writer).filter(|it| **it == "status");
            let entry = json!({"manager": writer, "time": time, "subresource": subresource});
            let metadata = json!({"managedFields": [entry], "annotations": {"revision": time}});
            let new =
                (*writer != "-").then(|| samples::json("v1.Pod", json!({"metadata": metadata})));
            attribution.add("helm", old.as_deref(), new.as_deref());
            old = new;
        }
        attribution.verdict()
    }

    #[test]
    fn only_a_write_of_the_status_is_no_conflict() {
        assert_eq!(verdict(&["helm", "status", "helm"]), Verdict::Own);
        assert_eq!(verdict(&["helm", "kubectl"]), Verdict::Shared);
        assert_eq!(verdict(&["kubectl", "helm"]), Verdict::Shared);
        assert_eq!(verdict(&["kubectl", "status"]), Verdict::Foreign);
        assert_eq!(verdict(&["-", "helm"]), Verdict::Unknown);
    }
}
