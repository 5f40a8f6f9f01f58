//! Doubts values that the API servers may be unable to decrypt. One such value fails every list of its resource.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use etcd_cli::quote;
use etcd_client_core::error::Error;
use etcd_kube::Encryption;
use etcd_proto::mvccpb::KeyValue;

use super::current;
use crate::past::reader::PastReader;
use crate::undo::step::Step;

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
        let mut found = has_alike(reader, directory, needed).await;
        if found.as_ref().is_err_and(|error| error.is("permission denied")) {
            // The user may be limited to one namespace, where a single value is proof enough.
            let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
            if has_alike(reader, &key[..end], needed).await == Ok(Some(true)) {
                found = Ok(Some(true));
            }
        }
        let [directory, key] = [directory, &key[..]].map(quote);
        let risk = "so kube-apiserver may be unable to read it, and then fails every list of that resource";
        doubts.push(match (found, needed) {
            (Ok(None | Some(true)), _) => continue,
            (Ok(Some(false)), Some(needed)) => {
                format!(
                    "{key} is encrypted with {needed}, unlike all values under {directory}, {risk}"
                )
            }
            (Ok(Some(false)), None) => {
                format!("{key} is not encrypted, unlike all values under {directory}, {risk}")
            }
            (Err(error), _) => {
                format!("cannot see how the values under {directory} are encrypted: {error}")
            }
        });
    }
    doubts
}

/// Whether a current value under a prefix is encrypted as needed; `None` if there are no values.
async fn has_alike(
    reader: &PastReader,
    prefix: &[u8],
    needed: Option<&Encryption>,
) -> Result<Option<bool>, Error> {
    let mut found = None;
    let compare = |kv: &KeyValue| {
        let is_alike = Encryption::of(&kv.value).as_ref() == needed;
        found = Some(is_alike);
        if is_alike { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    current::scan(reader, prefix, compare).await?;
    Ok(found)
}
