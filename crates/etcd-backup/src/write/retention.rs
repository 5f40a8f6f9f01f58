//! Decides which retention is in force, so that one member's slip deletes no history.

use crate::moment::format_time;

use crate::Schedule;
use crate::catalog::Catalog;
use crate::format::state::{DAY_MICROS, TimelineState, retention_micros, retention_text};

const HOUR_MICROS: i64 = DAY_MICROS / 24;

/// Takes a longer retention at once, and a shorter one after a day of warnings or a confirmation.
pub(crate) fn update(state: &mut TimelineState, schedule: &Schedule, catalog: &Catalog, now: i64) {
    if !state.is_recorded() && !catalog.is_whole() {
        return;
    }
    let (wanted, newest) = (retention_micros(schedule.retention), catalog.newest_micros());
    let bases = catalog.bases();
    if let Some(second) = bases.get(1).or(bases.first()).filter(|_| !state.is_recorded()) {
        // The archive records no retention, so estimate it from the age of the second base:
        // a shorter retention would have deleted the first base. For a young archive the estimate
        // is too low.
        let age = newest - catalog.objects[second].modified_micros;
        // Assume that a configured retention of an hour or more is unchanged, if the age of the
        // bases agrees with it.
        let is_plausible = wanted >= HOUR_MICROS && age / 2 <= wanted;
        let least = if is_plausible { wanted.min(DAY_MICROS) } else { DAY_MICROS };
        state.retention_micros = ((age / DAY_MICROS - 1) * DAY_MICROS).max(least);
    }
    // The day must pass by this member's clock and by the bucket's, as either may be wrong.
    if wanted != state.shorter_retention_micros {
        (state.shorter_retention_micros, state.shorter_since_micros) = (wanted, now.max(newest));
    }
    let is_confirmed =
        schedule.replaced_retention.map(retention_micros) == Some(state.retention_micros);
    let waiting = state.shortening_micros().filter(|at| now.min(newest) < *at && !is_confirmed);
    if let Some(at) = waiting.filter(|_| wanted < state.retention_micros) {
        let (wanted, recorded) = (retention_text(wanted), retention_text(state.retention_micros));
        tracing::warn!(
            deletes_from = %format_time(at),
            confirm_with = format!("--backup-retention={wanted},was={recorded}"),
            "this member's --backup-retention is shorter than the archive's, and will delete history"
        );
    } else {
        state.retention_micros = wanted;
        (state.shorter_retention_micros, state.shorter_since_micros) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::catalog::ObjectMetadata;
    use crate::format::name::Name;

    /// The days that are in force after an update. Bases were written on `bases`.
    fn days(state: &mut TimelineState, wanted: u64, now: i64, bases: &[i64]) -> i64 {
        run(state, Duration::from_hours(24 * wanted), now, bases);
        state.retention_micros / DAY_MICROS
    }

    fn run(state: &mut TimelineState, wanted: Duration, now: i64, bases: &[i64]) {
        let mut catalog = Catalog::new("00000000000000ab-1".parse().unwrap());
        for day in bases {
            let name = format!("{}/000001-{day:012}-base-00000001-total-000000", catalog.timeline);
            let metadata = ObjectMetadata { bytes: 1, modified_micros: day * DAY_MICROS };
            catalog.objects.insert(Name::parse(&name).unwrap(), metadata);
        }
        update(state, &Schedule::new(Duration::ZERO, wanted), &catalog, now * DAY_MICROS);
    }

    #[test]
    fn a_retention_of_hours_that_fits_an_archive_without_a_record_is_no_shortening() {
        let shrinks = |wanted, bases: &[i64]| {
            let mut state = TimelineState::default();
            run(&mut state, wanted, 15, bases);
            state.shortening_micros().is_some()
        };
        assert!(!shrinks(Duration::from_hours(12), &[15, 15]));
        assert!(shrinks(Duration::from_hours(12), &[1, 2, 15]));
        assert!(shrinks(Duration::from_secs(14), &[15, 15]));
    }

    #[test]
    fn a_shorter_retention_waits_for_an_unbroken_day_on_both_clocks() {
        let state = &mut TimelineState::default();
        assert_eq!(days(state, 14, 1, &[]), 14);
        assert_eq!(days(state, 2, 10, &[1]), 14, "the cluster was stopped for days");
        assert_eq!(days(state, 2, 400, &[10]), 14, "the member's clock is wrong");
        assert_eq!(days(state, 14, 10, &[10]), 14);
        assert_eq!(days(state, 2, 11, &[11]), 14, "another leader came between");
        assert_eq!(days(state, 2, 12, &[12]), 2);
        assert_eq!(days(state, 30, 12, &[12]), 30);
    }

    #[test]
    fn an_archive_without_a_record_keeps_what_its_bases_show() {
        assert_eq!(days(&mut TimelineState::default(), 1, 15, &[1, 2, 15]), 12);
        assert_eq!(days(&mut TimelineState::default(), 13, 15, &[1, 2, 15]), 13);
    }
}
