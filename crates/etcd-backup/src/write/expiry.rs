//! Deletes what no restore within the retention needs.

use crate::Error;
use crate::archive::Extent;
use crate::catalog::Catalog;
use crate::format::name::{Kind, Name};
use crate::moment::now_micros;
use crate::write::context::Context;

/// Deletes everything before the newest readable base that is older than the retention.
pub(crate) async fn expire(context: &Context, catalog: &mut Catalog) -> Result<(), Error> {
    let retention = context.status.timeline.lock().retention_micros;
    // A base must be old by this member's clock and by the bucket's, as either may be wrong.
    let limit = now_micros().min(catalog.newest_micros()).saturating_sub(retention);
    let mut bases = catalog.bases();
    // Stop at the first young base, so that a later base with a wrong, early time cannot make it
    // expire.
    let old = bases.iter().take_while(|it| catalog.objects[it].modified_micros <= limit).count();
    bases.truncate(old);
    while let Some(kept) = bases.pop() {
        let earlier = catalog.objects.keys().copied().take_while(|it| it.sequence < kept.sequence);
        let (manifests, others): (Vec<_>, Vec<_>) =
            earlier.partition(|name| matches!(name.kind, Kind::Manifest { .. }));
        if manifests.is_empty() && others.is_empty() {
            break;
        }
        match is_old_and_whole(context, kept, limit).await {
            Ok(true) => {
                // In this order a kill leaves no base that seems damaged.
                context.archive.bucket.delete(&manifests).await?;
                context.archive.bucket.delete(&others).await?;
                catalog.objects.retain(|name, _| name.sequence >= kept.sequence);
                let objects = manifests.len() + others.len();
                tracing::info!(objects, "deleted expired objects of the backup archive");
                break;
            }
            Ok(false) => {}
            Err(error) if error.is_unreadable() => context.status.failed(&error),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn is_old_and_whole(context: &Context, base: Name, limit: i64) -> Result<bool, Error> {
    let manifest = context.archive.fetch(base, Extent::Header).await?;
    manifest.authenticate(&context.archive.keys)?;
    if manifest.end_point().time_micros > limit {
        return Ok(false);
    }
    for part in base.parts() {
        context.archive.read_back(part).await?;
    }
    Ok(true)
}
