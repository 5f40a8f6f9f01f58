//! Recognizes imports that were probably meant otherwise.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_cli::{ParsedArgs, quote};
use etcd_kube::Encryption;

use crate::export_file::reader::Export;
use crate::past::reader::Values;
use crate::undo::step::{Status, Step};

/// `--dest-prefix /b` for an export of `/a/` would write `/bkey`, and `/b/` for one of `/a` would write `/b//key`.
pub(super) fn other_slash(args: &ParsedArgs, export: &Export) -> Option<String> {
    let prefix = export.prefix.as_ref()?;
    let given = Some(args.text("dest-prefix")).filter(|it| !it.is_empty())?;
    let shown = quote(&given);
    let fits_slash = prefix.is_empty() && !export.kvs.iter().any(|kv| kv.key.starts_with(b"/"));
    match (prefix.ends_with(b"/"), given.ends_with('/')) {
        (true, false) => Some(format!(
            "the export's prefix ends with a slash, and --dest-prefix {shown} does not"
        )),
        (false, true) if !fits_slash => Some(format!(
            "--dest-prefix {shown} ends with a slash, and the export's prefix {} does not",
            quote(prefix)
        )),
        _ => None,
    }
}

/// Kubernetes authenticates an encrypted value together with its key.
pub(super) fn renamed_encryption(args: &ParsedArgs, export: &Export) -> Option<String> {
    let is_renamed =
        args.is_set("dest-prefix") && *export.prefix.as_ref()? != args.text("dest-prefix");
    let encrypted =
        export.kvs.iter().find(|kv| is_renamed && Encryption::of(&kv.value).is_some())?;
    Some(format!(
        "the encrypted value of {} is bound to its name, so kube-apiserver may be unable to read it under \
         --dest-prefix",
        quote(&encrypted.key)
    ))
}

/// What the file says about the keys that `--prune` may delete.
pub(super) struct Pruning {
    prefix: Bytes,
    is_empty: bool,
    lacks_leased_keys: bool,
    /// How the file's keys go on after the prefix, up to the next slash. `None` unless the prefix is the name of a
    /// directory without its slash.
    name_endings: Option<BTreeSet<Bytes>>,
}

impl Pruning {
    /// The `values` begin with `prefix`.
    pub(super) fn new(prefix: &Bytes, values: &Values, lacks_leased_keys: bool) -> Pruning {
        let endings = || values.keys().map(|key| name_ending(key, prefix));
        let lacks_slash = prefix.last().is_some_and(|last| *last != b'/');
        let is_directory = lacks_slash && endings().any(|ending| ending.is_empty());
        Pruning {
            prefix: prefix.clone(),
            is_empty: values.is_empty(),
            lacks_leased_keys,
            name_endings: is_directory.then(|| endings().collect()),
        }
    }

    /// The reasons to doubt the deletions of a plan.
    pub(super) fn doubts(&self, steps: &[Step]) -> Vec<String> {
        let deletions =
            || steps.iter().filter(|it| it.status == Status::Planned && it.target.is_none());
        let mut doubts = Vec::new();
        if self.is_empty && deletions().next().is_some() {
            doubts.push("the export has no keys, so all of the prefix would be deleted".to_owned());
        }
        if self.lacks_leased_keys && deletions().any(|step| step.is_leased) {
            doubts.push(
                "the export has left out the keys with a lease, so live locks would be deleted"
                    .to_owned(),
            );
        }
        if let Some(step) = deletions().find(|step| self.is_neighbour(&step.key)) {
            doubts.push(format!(
                "the prefix {} does not end with a slash, so --prune would delete its neighbour {}",
                quote(&self.prefix),
                quote(&step.key)
            ));
        }
        doubts
    }

    /// `/test2/key` is a neighbour of the prefix `/test`, unless the file has keys in `/test2` too.
    fn is_neighbour(&self, key: &Bytes) -> bool {
        let ending = name_ending(key, &self.prefix);
        self.name_endings.as_ref().is_some_and(|known| !known.contains(&ending))
    }
}

fn name_ending(key: &Bytes, prefix: &[u8]) -> Bytes {
    let rest = key.slice(prefix.len()..);
    rest.slice(..rest.iter().take_while(|byte| **byte != b'/').count())
}
