//! Merges small objects of changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use tokio::task::spawn_blocking;

use crate::Error;
use crate::archive::Extent;
use crate::catalog::{Catalog, UNMERGED_OBJECTS, unbroken};
use crate::format::builder::{OBJECT_BYTES, ObjectBuilder};
use crate::format::name::{Kind, Name};
use crate::write::context::Context;
use crate::write::inventory::Inventory;

/// With fewer, each change would be rewritten too often.
const MIN_INPUTS: usize = 8;
const MAX_UPLOADS: u64 = 1 << 16;

/// Merges what is due, and finishes interrupted merges. Adds to `unreadable` the objects that could
/// not be made or read, which are not tried again.
pub(super) async fn merge_all(
    context: &Arc<Context>,
    inventory: &mut Inventory,
    unreadable: &mut BTreeSet<Name>,
) -> Result<(), Error> {
    let mut changes = inventory.catalog.changes();
    changes.truncate(changes.len().saturating_sub(UNMERGED_OBJECTS));
    for (merged, inputs) in group(&inventory.catalog, &changes) {
        let replaced = inventory.catalog.merged_into(merged);
        if replaced.is_empty() || unreadable.contains(&merged) {
            continue;
        }
        if inputs != [merged] {
            inventory.created(merged);
        }
        match merge(context, merged, inputs).await {
            Ok(()) => inventory.delete(&context.archive, &replaced).await?,
            // A deposed leader may have merged it. If it is lost, the next listing tells.
            Err(Error::Missing(_)) if merged.first() < inventory.listed_from => {
                inventory.distrust()
            }
            Err(error) if error.is_unreadable() => {
                tracing::warn!(%error, "could not merge objects of the backup archive");
                context.status.report_damage(&error);
                unreadable.insert(merged);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Splits `changes` into the largest aligned groups that fit into an object, and names these objects.
fn group<'c>(catalog: &Catalog, changes: &'c [Name]) -> Vec<(Name, &'c [Name])> {
    let mut groups = Vec::new();
    for mut run in unbroken(changes) {
        while let [first, ..] = *run {
            let (start, mut best, mut bytes) = (first.first().number, (first, &run[..1]), 0);
            for (count, last) in (1..).zip(run) {
                let uploads = last.sequence.number + 1 - start;
                bytes += catalog.objects[last].bytes;
                let is_aligned = start.is_multiple_of(uploads.next_power_of_two());
                if bytes > OBJECT_BYTES || uploads > MAX_UPLOADS || !is_aligned {
                    break;
                }
                if count >= MIN_INPUTS && uploads.is_power_of_two() {
                    best = (Name { kind: Kind::Changes { uploads }, ..*last }, &run[..count]);
                }
            }
            groups.push(best);
            run = &run[best.1.len()..];
        }
    }
    groups
}

/// Succeeds once `merged` was read back from the bucket.
async fn merge(context: &Arc<Context>, merged: Name, inputs: &[Name]) -> Result<(), Error> {
    if inputs != [merged] {
        let objects = context.archive.fetch_all(inputs.to_vec(), Extent::Whole);
        let (objects, shared): (Vec<_>, _) = (objects.try_collect().await?, Arc::clone(context));
        let sealing = spawn_blocking(move || {
            let (start, mut builder) = (objects[0].start(), ObjectBuilder::default());
            let mut end = start;
            for object in objects {
                object.check_follows(std::mem::replace(&mut end, object.end()))?;
                builder.state = object.state.clone();
                let cipher = object.authenticate(&shared.archive.keys)?;
                for number in 0..object.blocks() {
                    let block = object.block(&cipher, number)?;
                    block.iter().for_each(|(record, value)| builder.push(record.clone(), value));
                }
            }
            Ok::<_, Error>(shared.seal(builder, merged, Some((start, end))))
        });
        match context.upload(&sealing.await??, 1).await {
            // The previous leader has merged the same changes.
            Err(Error::Conflict) => {}
            uploaded => uploaded?,
        }
    }
    context.archive.read_back(merged).await
}
