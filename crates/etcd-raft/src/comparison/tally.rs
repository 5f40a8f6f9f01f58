//! What a member concludes from the checksums of the voters.

use std::convert::identity;

use crate::Agreement;
use crate::state_machine::checksum::Checksum;

/// The checksum of one voter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Report {
    pub(crate) checksum: Checksum,
    /// Whether its state came with a snapshot, and has not been confirmed since.
    pub(crate) is_from_snapshot: bool,
}

/// Judges `own` by the reports of all voters that have a checksum, this member included if it
/// votes. States from snapshots do not count against `own`, so a member whose state a majority has
/// is never stopped.
pub(crate) fn tally(own: Checksum, reports: &[Report], voters: usize) -> Agreement {
    let differing = || reports.iter().filter(|it| it.checksum.differs_from(own));
    let witnesses = || differing().filter(|it| !it.is_from_snapshot).map(|it| it.checksum);
    let have_majority = |view: fn(Checksum) -> Checksum| {
        let others = || witnesses().map(view).filter(|it| it.differs_from(view(own)));
        others().any(|one| others().filter(|other| *other == one).count() > voters / 2)
    };
    if is_confirmed(own, reports, voters) {
        Agreement::Agreed
    } else if have_majority(identity) || have_majority(Checksum::at_start) {
        Agreement::Outvoted
    } else if witnesses().count() >= voters.div_ceil(2).max(1) {
        Agreement::Disputed
    } else if differing().next().is_some() {
        Agreement::Undecided
    } else if holders(own, reports).count() > voters / 2 {
        Agreement::Agreed
    } else {
        Agreement::Unknown
    }
}

/// Whether all voters have `own`, or a majority has it without counting states from snapshots.
pub(crate) fn is_confirmed(own: Checksum, reports: &[Report], voters: usize) -> bool {
    holders(own, reports).filter(|it| !it.is_from_snapshot).count() > voters / 2
        || holders(own, reports).count() >= voters.max(1)
}

fn holders(checksum: Checksum, reports: &[Report]) -> impl Iterator<Item = &Report> {
    reports.iter().filter(move |it| it.checksum == checksum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Agreement::*;
    use crate::state_machine::checksum::Covers;

    const OWN: Checksum =
        Checksum { covers: Covers::State, start: 0, first_sum: 0, index: 9, sum: 1 };

    /// A negative sum stands for a copy.
    fn reports(sums: &[i64]) -> Vec<Report> {
        let checksum = |sum: &i64| Checksum { sum: sum.unsigned_abs(), ..OWN };
        sums.iter()
            .map(|sum| Report { checksum: checksum(sum), is_from_snapshot: *sum < 0 })
            .collect()
    }

    fn of(sums: &[i64], voters: usize) -> Agreement {
        tally(OWN, &reports(sums), voters)
    }

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        assert_eq!([of(&[1], 1), of(&[1, 1, 2], 3)], [Agreed; 2]);
        assert_eq!([of(&[2], 1), of(&[1, 2, 2], 3)], [Outvoted; 2]);
        assert_eq!([of(&[1, 2], 2), of(&[1, 2, 3], 3), of(&[1, 2, 2, 3], 5)], [Disputed; 3]);
        assert_eq!([of(&[1], 3), of(&[1, 1], 4)], [Unknown; 2]);
    }

    #[test]
    fn a_state_that_a_majority_may_have_is_not_stopped() {
        assert_eq!([of(&[1, 2], 3), of(&[1, 1, 2, 2], 5)], [Undecided; 2]);
    }

    #[test]
    fn a_member_that_is_far_behind_decides_by_its_first_sum() {
        let other = Checksum { first_sum: 5, sum: 2, ..OWN };
        let with_third = |checksum, is_from_snapshot| {
            let [own, other] =
                [OWN, other].map(|checksum| Report { checksum, is_from_snapshot: false });
            tally(OWN, &[own, other, Report { checksum, is_from_snapshot }], 3)
        };
        assert_eq!(with_third(Checksum { index: 3, ..other }, false), Outvoted);
        assert_eq!(with_third(Checksum { index: 3, ..other }, true), Undecided);
        assert_eq!(with_third(Checksum { index: 3, ..OWN }, false), Undecided);
    }

    #[test]
    fn a_copy_is_no_witness() {
        assert_eq!([of(&[1, -1, 2], 3), of(&[1, 2, -2], 3)], [Undecided; 2]);
        assert_eq!(of(&[1, -1], 3), Agreed);
        let confirms = |sums: &[i64]| is_confirmed(OWN, &reports(sums), 3);
        assert!(confirms(&[1, 1]) && confirms(&[1, -1, -1]));
        assert!(!confirms(&[1, -1]) && !confirms(&[1, -1, 2]));
    }

    #[test]
    fn checksums_of_other_entries_do_not_count() {
        let other = Checksum { sum: 2, ..OWN };
        for other in [
            Checksum { start: 4, first_sum: 5, ..other },
            Checksum { index: 8, ..other },
            Checksum { covers: Covers::OnlyEntries, ..other },
        ] {
            let reports =
                [OWN, other, other].map(|checksum| Report { checksum, is_from_snapshot: false });
            assert_eq!(tally(OWN, &reports, 3), Unknown);
        }
    }
}
