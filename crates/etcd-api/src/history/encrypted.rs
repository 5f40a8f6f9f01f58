//! Withholds the plain values of a resource from the archive's pages, once Kubernetes encrypts that resource at rest.
//!
//! In etcd a compaction ends them. The archive would give them to every client for as long as it keeps them.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_apply::{Error, Views};
use etcd_kube::{Encryption, Place, Stored};
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;

/// The version of a key-value whose value cannot be read. The key must stay in the page, or an undo would take it
/// for absent, and delete the live one.
const UNREADABLE_VERSION: i64 = -1;
/// A resource counts as encrypted if its first so many current values are.
const SAMPLE_KEYS: i64 = 100;

/// Empties the plain objects of resources that are encrypted now. It may block on storage.
pub(super) fn withhold_plain<'p>(
    views: &Views,
    kvs: impl Iterator<Item = &'p mut KeyValue>,
) -> Result<(), Error> {
    let mut resources = BTreeMap::new();
    for kv in kvs.filter(|kv| !kv.value.is_empty() && Encryption::of(&kv.value).is_none()) {
        let Some(place) = Place::guess(&kv.key) else { continue };
        let resource = format!("{}/{}", place.prefix, place.directory);
        let is_encrypted = match resources.get(&resource) {
            Some(known) => *known,
            None => is_encrypted(views, &resource)?,
        };
        resources.insert(resource, is_encrypted);
        if is_encrypted && Stored::of(&kv.value).is_some() {
            kv.value = Bytes::new();
            kv.version = UNREADABLE_VERSION;
        }
    }
    Ok(())
}

fn is_encrypted(views: &Views, resource: &str) -> Result<bool, Error> {
    let sample = views.range(&RangeRequest {
        key: format!("{resource}/").into(),
        // `0` follows the slash.
        range_end: format!("{resource}0").into(),
        limit: SAMPLE_KEYS,
        keys_only: true,
        ..RangeRequest::default()
    })?;
    // A damaged value does not count, since the archive may be read to replace it.
    let read = |kv: KeyValue| {
        views.range(&RangeRequest { key: kv.key, ..RangeRequest::default() }).ok()?.kvs.pop()
    };
    let mut current = sample.kvs.into_iter().filter_map(read).peekable();
    Ok(current.peek().is_some() && current.all(|kv| Encryption::of(&kv.value).is_some()))
}
