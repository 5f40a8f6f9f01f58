//! Decides whether the leader keeps the entries that a follower has missed, since a snapshot would be larger.

use std::collections::BTreeMap;

/// The followers whose position this leader does not know, since they were away when it was elected.
#[derive(Default)]
pub(crate) struct AbsentFollowers {
    /// For each of them, the first entry that the log had then.
    assumed: BTreeMap<u64, u64>,
}

impl AbsentFollowers {
    /// The oldest entry that a follower needs next, among those from `affordable` on. The followers come with their last
    /// indexes, and the log begins at `first`.
    pub(crate) fn first_needed(
        &mut self,
        followers: impl IntoIterator<Item = (u64, Option<u64>)>,
        first: u64,
        affordable: u64,
    ) -> Option<u64> {
        let earlier = std::mem::take(&mut self.assumed);
        let next_of = |(member, matched): (u64, Option<u64>)| match matched {
            Some(matched) => matched + 1,
            None => *self.assumed.entry(member).or_insert(*earlier.get(&member).unwrap_or(&first)),
        };
        followers.into_iter().map(next_of).filter(|next| *next >= first.max(affordable)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_kept_for_a_follower_until_they_are_too_many() {
        let (mut absent, followers) = (AbsentFollowers::default(), [(1, Some(19)), (2, Some(99))]);
        assert_eq!(absent.first_needed(followers, 10, 20), Some(20));
        assert_eq!(absent.first_needed(followers, 10, 21), Some(100));
        assert_eq!(absent.first_needed(followers, 21, 0), Some(100), "they are purged");
    }

    #[test]
    fn a_follower_that_never_responded_is_waited_for_once() {
        let mut absent = AbsentFollowers::default();
        assert_eq!(absent.first_needed([(1, None)], 10, 0), Some(10));
        assert_eq!(absent.first_needed([(1, None)], 10, 11), None);
        assert_eq!(absent.first_needed([(1, None)], 50, 12), None);
    }
}
