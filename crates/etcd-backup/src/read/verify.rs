//! Reads every byte of a timeline.

use std::collections::BTreeMap;

use etcd_proto::backuppb::ChainEnd;
use futures_util::StreamExt as _;

use crate::archive::Extent;
use crate::catalog::is_changes;
use crate::format::name::Sequence;
use crate::format::object::Object;
use crate::read::damage::Damage;
use crate::read::timeline::LISTINGS;
use crate::{Archive, Error, Timeline, TimelineId};

/// Describes a timeline after decrypting and decoding all its objects, and checking their chain.
/// `progress` gets the bytes that are read so far.
///
/// # Errors
/// `Bucket` or `WrongKey`. Damage is among the timeline's problems.
pub async fn verify(
    archive: &Archive,
    id: TimelineId,
    mut progress: impl FnMut(u64),
) -> Result<Timeline, Error> {
    let (mut damage, mut ends, mut bytes) = (Damage::new(), BTreeMap::new(), 0);
    let mut read = BTreeMap::new();
    // A later listing has the objects into which vanished ones were merged.
    for _ in 0..LISTINGS {
        let mut has_vanished = false;
        let mut listed = archive.bucket.list(id).await?.objects;
        listed.retain(|name, _| !read.contains_key(name));
        let names = Vec::from_iter(listed.keys().copied());
        let mut objects = archive.fetch_all(names.clone(), Extent::Whole).enumerate();
        while let Some((number, object)) = objects.next().await {
            match async { check(archive, object?, &mut ends).await }.await {
                Ok(()) => {}
                Err(Error::Missing(_)) => has_vanished = true,
                Err(error) if error.is_damage() => damage.add(names[number], &error),
                Err(error) => return Err(error),
            }
            bytes += listed[&names[number]].bytes;
            progress(bytes);
        }
        read.append(&mut listed);
        if !has_vanished {
            break;
        }
    }
    Timeline::load(archive, id, &damage).await
}

/// `ends` has what each upload must continue.
async fn check(
    archive: &Archive,
    object: Object,
    ends: &mut BTreeMap<Sequence, ChainEnd>,
) -> Result<(), Error> {
    if is_changes(&object.name) {
        ends.get(&object.name.first()).map_or(Ok(()), |end| object.check_follows(*end))?;
        ends.insert(object.name.sequence.next(), object.end());
    }
    archive.check(object).await
}
