//! What a member concludes from the checksums of the voters.

use crate::state_machine::checksum::Checksum;

/// How the running checksum of a member compares with those of the voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Agreement {
    /// None differs, but no majority has confirmed it: voters are down, or keep no comparable checksum.
    Unknown,
    /// A majority has the same one.
    Agreed,
    /// A voter has another one, and neither has a majority. The state must not be served.
    Disputed,
    /// A majority has another one. The member fails with [`Error::Damaged`](crate::Error::Damaged).
    Outvoted,
}

/// `reported` has a checksum of each voter that has one, this member included if it votes.
pub(crate) fn tally(own: Checksum, reported: &[Checksum], voters: usize) -> Agreement {
    let comparable = reported.iter().filter(|other| other.is_comparable(own));
    let has_majority =
        |checksum: &Checksum| reported.iter().filter(|it| *it == checksum).count() > voters / 2;
    if has_majority(&own) {
        Agreement::Agreed
    } else if comparable.clone().any(has_majority) {
        Agreement::Outvoted
    } else if comparable.clone().any(|other| *other != own) {
        Agreement::Disputed
    } else {
        Agreement::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::Agreement::*;
    use super::*;
    use crate::state_machine::checksum::Covers;

    const OWN: Checksum = Checksum { covers: Covers::OnlyEntries, start: 0, index: 9, sum: 1 };

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        let of = |sums: &[u64], voters| {
            tally(OWN, &Vec::from_iter(sums.iter().map(|&sum| Checksum { sum, ..OWN })), voters)
        };
        assert_eq!([of(&[1], 1), of(&[1, 1, 2], 3)], [Agreed; 2]);
        assert_eq!([of(&[2], 1), of(&[1, 2, 2], 3)], [Outvoted; 2]);
        assert_eq!([of(&[1, 2], 2), of(&[1, 2, 3], 3), of(&[1, 2, 2], 5)], [Disputed; 3]);
        assert_eq!([of(&[1], 3), of(&[1, 1], 4)], [Unknown; 2]);
    }

    #[test]
    fn checksums_of_other_entries_do_not_count() {
        let other = Checksum { sum: 2, ..OWN };
        for other in [
            Checksum { start: 4, ..other },
            Checksum { index: 8, ..other },
            Checksum { covers: Covers::StateAtStart, ..other },
        ] {
            assert_eq!(tally(OWN, &[OWN, other, other], 3), Unknown);
        }
    }
}
