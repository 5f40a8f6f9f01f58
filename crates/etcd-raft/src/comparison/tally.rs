//! What a member concludes from the checksums of the voters.

use crate::Agreement;
use crate::state_machine::checksum::Checksum;

/// The checksum of one voter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Report {
    pub(crate) checksum: Checksum,
    /// Whether its state came with a snapshot, and has not been confirmed since.
    pub(crate) is_copy: bool,
}

/// `reports` has one for each voter that has a checksum, this member included if it votes.
pub(crate) fn tally(own: Checksum, reports: &[Report], voters: usize) -> Agreement {
    let checksums = reports.iter().map(|it| it.checksum);
    let mut others = checksums.filter(|other| other.is_comparable(own) && *other != own);
    let has_majority = |checksum| holders(checksum, reports).count() > voters / 2;
    if has_majority(own) {
        Agreement::Agreed
    } else if others.clone().any(|other| has_independent_majority(other, reports, voters)) {
        Agreement::Outvoted
    } else if others.clone().any(has_majority) {
        Agreement::Outnumbered
    } else if others.next().is_some() {
        Agreement::Disputed
    } else {
        Agreement::Unknown
    }
}

/// Whether no other state can be the better one. Copies count only if all voters agree.
pub(crate) fn is_confirmed(own: Checksum, reports: &[Report], voters: usize) -> bool {
    has_independent_majority(own, reports, voters) || holders(own, reports).count() >= voters.max(1)
}

fn has_independent_majority(checksum: Checksum, reports: &[Report], voters: usize) -> bool {
    holders(checksum, reports).filter(|it| !it.is_copy).count() > voters / 2
}

fn holders(checksum: Checksum, reports: &[Report]) -> impl Iterator<Item = &Report> {
    reports.iter().filter(move |it| it.checksum == checksum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Agreement::*;
    use crate::state_machine::checksum::Covers;

    const OWN: Checksum = Checksum { covers: Covers::State, start: 0, index: 9, sum: 1 };

    /// A negative sum stands for a copy.
    fn reports(sums: &[i64]) -> Vec<Report> {
        let checksum = |sum: &i64| Checksum { sum: sum.unsigned_abs(), ..OWN };
        sums.iter().map(|sum| Report { checksum: checksum(sum), is_copy: *sum < 0 }).collect()
    }

    fn of(sums: &[i64], voters: usize) -> Agreement {
        tally(OWN, &reports(sums), voters)
    }

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        assert_eq!([of(&[1], 1), of(&[1, 1, 2], 3)], [Agreed; 2]);
        assert_eq!([of(&[2], 1), of(&[1, 2, 2], 3)], [Outvoted; 2]);
        assert_eq!([of(&[1, 2], 2), of(&[1, 2, 3], 3), of(&[1, 2, 2], 5)], [Disputed; 3]);
        assert_eq!([of(&[1], 3), of(&[1, 1], 4)], [Unknown; 2]);
    }

    #[test]
    fn a_copy_serves_with_its_original_but_outvotes_nobody() {
        assert_eq!([of(&[1, -1, 2], 3), of(&[1, 2, -2], 3)], [Agreed, Outnumbered]);
        let confirms = |sums: &[i64]| is_confirmed(OWN, &reports(sums), 3);
        assert!(confirms(&[1, 1]) && confirms(&[1, -1, -1]));
        assert!(!confirms(&[1, -1]) && !confirms(&[1, -1, 2]));
    }

    #[test]
    fn checksums_of_other_entries_do_not_count() {
        let other = Checksum { sum: 2, ..OWN };
        for other in [
            Checksum { start: 4, ..other },
            Checksum { index: 8, ..other },
            Checksum { covers: Covers::OnlyEntries, ..other },
        ] {
            let reports = [OWN, other, other].map(|checksum| Report { checksum, is_copy: false });
            assert_eq!(tally(OWN, &reports, 3), Unknown);
        }
    }
}
