//! Deletes what no restore within the retention needs.

use std::time::Duration;

use crate::Error;
use crate::archive::Extent;
use crate::catalog::Catalog;
use crate::format::name::{Kind, Name};
use crate::format::state::DAY_MICROS;
use crate::moment::now_micros;
use crate::write::context::Context;

/// A shorter time without a new object is no jump of the clock, whatever the retention.
const MIN_JUMP_MICROS: i64 = DAY_MICROS / 24;

/// Deletes everything before the newest readable base that is older than the retention.
pub(crate) async fn expire(context: &Context, catalog: &mut Catalog) -> Result<(), Error> {
    if !catalog.is_whole() {
        return Ok(());
    }
    let state = context.status.timeline.lock().clone();
    // A base must be old by this member's clock and by the bucket's, as either may be wrong.
    let now = now_micros().min(catalog.newest_micros());
    let interval = i64::try_from(context.schedule.interval.as_micros()).unwrap_or(i64::MAX);
    let longest_pause = state.max_base_age_micros().saturating_add(interval).saturating_mul(2);
    let skipped = skipped_micros(catalog, now, longest_pause.max(MIN_JUMP_MICROS));
    let due = now.saturating_sub(state.retention_micros);
    let limit = due.saturating_sub(skipped);
    let mut bases = old_bases(catalog, limit);
    if skipped > 0 && old_bases(catalog, due).len() > bases.len().max(1) {
        tracing::warn!(
            skipped = ?Duration::from_secs(skipped.unsigned_abs() / 1_000_000),
            "the clock has jumped, or the backup has rested: expiry pauses for a day. If the \
             clock is wrong, correct it before then"
        );
    }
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
            Err(error) if error.is_unreadable() => {
                context.status.failed(&error);
                context.status.report_damage(&error);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The sum of the times without a new object that are longer than `longest_pause`, within the last day of
/// uploads. In a directory both clocks are the same machine's, so only that shows a jump.
fn skipped_micros(catalog: &Catalog, now: i64, longest_pause: i64) -> i64 {
    let mut times = Vec::from_iter(catalog.objects.values().map(|it| it.modified_micros));
    times.retain(|time| *time <= now);
    times.push(now);
    times.sort_unstable();
    let mut skipped = 0;
    for pair in times.windows(2).rev() {
        if now - pair[1] - skipped >= DAY_MICROS {
            break;
        } else if pair[1] - pair[0] > longest_pause {
            skipped += pair[1] - pair[0];
        }
    }
    skipped
}

/// The bases from before `limit`, the oldest first. A base with a wrong date is passed over.
fn old_bases(catalog: &Catalog, limit: i64) -> Vec<Name> {
    let future = catalog.newest_micros().saturating_add(MIN_JUMP_MICROS);
    let mut latest = i64::MIN;
    let mut bases = catalog.bases();
    bases.retain(|base| {
        let time = catalog.objects[base].modified_micros;
        if time <= future {
            latest = latest.max(time);
        }
        time == latest && time <= limit
    });
    bases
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::ObjectMetadata;

    /// Which of the bases, written on these days, becomes the oldest with a retention of three days.
    fn kept(days: &[i64]) -> u64 {
        let mut catalog = Catalog::new("00000000000000ab-1".parse().unwrap());
        for (number, day) in days.iter().enumerate() {
            let name =
                format!("{}/000001-{number:012}-base-00000001-total-000000", catalog.timeline);
            let metadata = ObjectMetadata { bytes: 1, modified_micros: day * DAY_MICROS };
            catalog.objects.insert(Name::parse(&name).unwrap(), metadata);
        }
        let now = catalog.newest_micros();
        let limit = now - 3 * DAY_MICROS - skipped_micros(&catalog, now, 2 * DAY_MICROS);
        old_bases(&catalog, limit).pop().map_or(0, |it| it.sequence.number)
    }

    #[test]
    fn a_jump_counts_only_after_a_day_and_wrong_dates_are_passed_over() {
        assert_eq!(kept(&[10, 11, 12, 13, 14]), 1);
        assert_eq!(kept(&[10, 11, 12, 13, 400]), 0, "a jump");
        assert_eq!(kept(&[10, 11, 12, 13, 400, 800]), 0, "two jumps");
        assert_eq!(kept(&[10, 11, 12, 13, 400, 401]), 3, "a day after it");
        assert_eq!(kept(&[10, 400, 12, 13, 14, 15]), 2, "a date in the future");
        assert_eq!(kept(&[10, 11, 1, 13, 14]), 1, "a date in the past");
        assert_eq!(kept(&[110, 111, 1, 50]), 0, "two dates in the past");
    }
}
