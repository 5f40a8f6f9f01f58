//! Doubts values that the API servers may be unable to decrypt. One such value fails every list of its resource.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use etcd_cli::quote;
use etcd_kube::Encryption;

use super::current;
use crate::commands::undo::step::Step;
use crate::past::reader::PastReader;

/// A doubt for each resource and each way of encryption that the plan has, and the resource's current values lack.
pub(super) async fn doubts(reader: &PastReader, steps: &[Step]) -> Vec<String> {
    let mut needs = BTreeMap::new();
    for step in steps {
        if let Some(need) = step.planned_object().and_then(|write| write.needed_encryption()) {
            needs.entry(need).or_insert(&step.key);
        }
    }
    let mut doubts = Vec::new();
    for ((directory, needed), key) in needs {
        let mut is_readable = true;
        let read = current::scan(reader, directory, |kv| {
            is_readable = Encryption::of(&kv.value).as_ref() == needed;
            if is_readable { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        let [directory, key] = [directory, &key[..]].map(quote);
        let risk = "so kube-apiserver may be unable to read it, and then fails every list of that resource";
        doubts.push(match (read.await, needed) {
            (Ok(()), _) if is_readable => continue,
            (Ok(()), Some(needed)) => {
                format!(
                    "{key} is encrypted with {needed}, unlike all values under {directory}, {risk}"
                )
            }
            (Ok(()), None) => {
                format!("{key} is not encrypted, unlike all values under {directory}, {risk}")
            }
            (Err(error), _) => {
                format!("cannot see how the values under {directory} are encrypted: {error}")
            }
        });
    }
    doubts
}
