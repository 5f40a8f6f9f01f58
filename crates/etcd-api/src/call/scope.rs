//! The keyspace for which a call is translated.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use etcd_auth::{Refusal, Store};
use etcd_input::quote;
use etcd_namespace::{Keyed, Namespace};

/// The most bytes of prefixes in a command that do not count against `--max-request-bytes`.
const MAX_UNCOUNTED_BYTES: usize = 64 << 10;
/// The most bytes that the keyspace adds to the header of a command, beside its prefix.
const HEADER_FIELD_BYTES: usize = 6;

/// The words around a limited prefix, in the texts of quotas and rates.
const BEFORE_LIMITED_PREFIX: &str = "prefix \"";
const AFTER_LIMITED_PREFIX: &str = "\" has ";
/// The words before a key, in the texts about damaged values.
const BEFORE_DAMAGED_KEY: &str = "the value of \"";

/// The keyspace that the user of a call had when the call began. It grants nothing: each check of permissions
/// compares it with the user's keyspace at that time.
pub(crate) struct Scope {
    pub(crate) prefix: String,
    pub(crate) namespace: Namespace,
    /// It changes whenever the keyspace is closed or created.
    epoch: u64,
    /// A bound of the bytes that the request has gained.
    added_bytes: AtomicUsize,
}

impl Scope {
    pub(crate) fn new(prefix: &str, epoch: u64) -> Scope {
        Scope {
            prefix: prefix.to_owned(),
            namespace: Namespace::new(prefix),
            epoch,
            added_bytes: AtomicUsize::new(0),
        }
    }

    /// Adds the prefix to the keys of the call's request.
    pub(crate) fn translate(&self, request: &mut impl Keyed) {
        self.added_bytes.fetch_add(request.add_prefix(&self.namespace), Relaxed);
    }

    /// What a command has only because of the keyspace. A request that etcd accepts is not too large here.
    pub(crate) fn uncounted_bytes(&self) -> usize {
        let in_keys = self.added_bytes.load(Relaxed).min(MAX_UNCOUNTED_BYTES);
        in_keys + HEADER_FIELD_BYTES + self.prefix.len()
    }

    /// The length of `keys` encoded key-values that have `bytes` with the prefix.
    pub(crate) fn len_after_cut(&self, bytes: usize, keys: usize) -> usize {
        bytes.saturating_sub(keys * self.prefix.len())
    }

    /// Checks that no restore has begun since the call has. It may have ended already.
    pub(crate) fn check_epoch(&self, store: &Store) -> Result<(), Refusal> {
        match store.keyspace(&self.prefix) {
            Some(keyspace) if keyspace.epoch != self.epoch => Err(Refusal::KeyspaceClosed),
            _ => Ok(()),
        }
    }

    /// Removes the prefix from the text of an error. A refusal of the applier is the same for all callers, so this
    /// works on the text.
    pub(crate) fn hide_prefix(&self, text: &str) -> String {
        let damaged = format!("{BEFORE_DAMAGED_KEY}{}", self.escaped_prefix());
        let text = text.replace(&damaged, BEFORE_DAMAGED_KEY);
        self.hide_limited_prefix(&text).unwrap_or(text)
    }

    /// `None` if the text names no limited prefix.
    fn hide_limited_prefix(&self, text: &str) -> Option<String> {
        let (before, rest) = text.split_once(BEFORE_LIMITED_PREFIX)?;
        let (limited, after) = rest.rsplit_once(AFTER_LIMITED_PREFIX)?;
        let subject = match limited.strip_prefix(&self.escaped_prefix()) {
            Some("") => "the keyspace".to_owned(),
            Some(inside) => format!("prefix \"{inside}\""),
            None => "a prefix around the keyspace".to_owned(),
        };
        Some(format!("{before}{subject} has {after}"))
    }

    /// The prefix as a text has it between quotes.
    fn escaped_prefix(&self) -> String {
        let quoted = quote(&self.prefix);
        quoted[1..quoted.len() - 1].to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_with_combining_marks_is_hidden() {
        let scope = Scope::new("/नमस्ते/", 0);
        let quota = scope.hide_prefix(r#"prefix "/नमस्ते/हिन्दी" has max-keys 3"#);
        assert_eq!(quota, r#"prefix "हिन्दी" has max-keys 3"#);
        assert_eq!(scope.hide_prefix(r#"the value of "/नमस्ते/a""#), r#"the value of "a""#);
    }

    #[test]
    fn no_text_shows_the_prefix() {
        for prefix in ["/c/17/", "/c/\"é'\n\" has /"] {
            let scope = Scope::new(prefix, 0);
            let quota = |limited: &str| {
                scope.hide_prefix(&format!("etcdserver: prefix {} has max-keys 3", quote(limited)))
            };
            assert_eq!(quota(prefix), "etcdserver: the keyspace has max-keys 3");
            assert_eq!(quota(&format!("{prefix}a/")), "etcdserver: prefix \"a/\" has max-keys 3");
            assert_eq!(quota("/c/"), "etcdserver: a prefix around the keyspace has max-keys 3");

            let lost = |key: &str| format!("; the value of {}", quote(key));
            let damage = lost(&format!("{prefix}a")) + &lost(&format!("{prefix}b"));
            assert_eq!(scope.hide_prefix(&damage), lost("a") + &lost("b"));

            let other = "etcdserver: user \"ann\" has max-leases 3";
            assert_eq!(scope.hide_prefix(other), other);
        }
    }
}
