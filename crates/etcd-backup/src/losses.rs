//! Notices that somebody else has deleted objects: an operator, or a lifecycle rule.

use crate::catalog::Catalog;
use crate::format::name::{Name, Sequence};
use crate::format::state::TimelineState;

/// Whether more objects are missing than at the last listing. Uploads after `head` do not count,
/// because the listing may be older than they are.
pub(crate) fn has_new(state: &TimelineState, catalog: &Catalog, head: Sequence, now: i64) -> bool {
    lacks_oldest_base(state, catalog, now)
        || catalog.is_whole() && missing_objects(catalog, head) > state.missing_objects
}

pub(crate) fn lacks_oldest_base(state: &TimelineState, catalog: &Catalog, now: i64) -> bool {
    let bases = catalog.bases();
    let is_gone = catalog.is_whole()
        && state.oldest_micros != 0
        && !bases.iter().any(|it| it.base() == Some(state.oldest_base));
    // Expiry keeps a base that is older than the retention.
    let limit = now.saturating_sub(state.retention_micros);
    is_gone && bases.first().is_none_or(|it| catalog.objects[it].modified_micros > limit)
}

/// Records what the next listing is compared with.
pub(crate) fn record(state: &mut TimelineState, catalog: &Catalog, head: Sequence) {
    if !catalog.is_whole() {
        return;
    }
    state
        .damaged_objects
        .retain(|text| Name::parse(text).is_some_and(|name| catalog.objects.contains_key(&name)));
    let oldest = catalog.bases().first().copied();
    state.oldest_base = oldest.and_then(|it| it.base()).unwrap_or(0);
    state.oldest_micros = oldest.map_or(0, |it| catalog.objects[&it].modified_micros);
    state.missing_objects = missing_objects(catalog, head);
}

fn missing_objects(catalog: &Catalog, head: Sequence) -> u32 {
    catalog.missing_objects().iter().filter(|name| name.sequence <= head).count() as u32
}
