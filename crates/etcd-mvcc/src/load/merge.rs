//! Merges sorted runs with a loser tree that knows the common prefixes of the keys.
//!
//! Each node has the loser of its match, and the length of the prefix that it shares with the winner. On the path of
//! the last winner all these lengths refer to one key, so the longer prefix wins without a look at the keys.

use crate::Revision;
use crate::common_prefix::common_prefix_len;
use crate::index::Change;
use crate::load::sorted_run::{RunReader, SortedRun, Unpacked};

/// The current change of a run.
#[derive(Clone, Copy, Default)]
struct Player {
    run: usize,
    /// `None` once the run has ended, which loses every match.
    shared: Option<usize>,
}

/// Divides the runs into `parts` ascending ranges of keys with about as many changes each. There are
/// fewer parts if the runs are short.
pub(crate) fn partition(mut runs: Vec<SortedRun>, parts: usize) -> Vec<Vec<SortedRun>> {
    let mut samples: Vec<_> = runs.iter().flat_map(SortedRun::samples).collect();
    samples.sort_unstable();
    let parts = parts.min(samples.len());
    let starts: Vec<_> =
        (1..parts).map(|part| samples[part * samples.len() / parts].to_vec()).collect();
    let split = |start: &Vec<u8>| runs.iter_mut().map(|run| run.split_off(start)).collect();
    let mut ranges: Vec<_> = starts.iter().rev().map(split).collect();
    ranges.push(runs);
    ranges.reverse();
    ranges
}

/// Passes the changes of all runs to `visit`, in the order of key and revision.
pub(crate) fn merge(runs: Vec<SortedRun>, mut visit: impl FnMut(&[u8], Revision, Change)) {
    let mut runs: Vec<_> = runs.into_iter().map(SortedRun::into_reader).collect();
    // The root is node 1, the children of node n are 2n and 2n + 1, and the runs are the last nodes.
    let count = runs.len();
    let mut losers = vec![Player::default(); count];
    let mut winners = losers.clone();
    // The first prefixes refer to the empty key.
    let first =
        |(run, it): (usize, &mut RunReader)| Player { run, shared: it.advance().map(|_| 0) };
    winners.extend(runs.iter_mut().enumerate().map(first));
    for node in (1..count).rev() {
        (winners[node], losers[node]) = play(&runs, winners[2 * node], winners[2 * node + 1]);
    }
    let mut winner = winners.get(1).copied().unwrap_or_default();
    while winner.shared.is_some() {
        let run = &mut runs[winner.run];
        let Unpacked { key, revision, change } = &run.current;
        visit(key, *revision, *change);
        winner.shared = run.advance();
        let mut node = (count + winner.run) / 2;
        while node > 0 {
            (winner, losers[node]) = play(&runs, winner, losers[node]);
            node /= 2;
        }
    }
}

/// Returns the winner and the loser. The prefixes of both must refer to one key that is not greater than theirs.
fn play(runs: &[RunReader], a: Player, b: Player) -> (Player, Player) {
    let Some(known) = a.shared.filter(|_| a.shared == b.shared) else {
        return if a.shared > b.shared { (a, b) } else { (b, a) };
    };
    let (run_a, run_b) = (&runs[a.run].current, &runs[b.run].current);
    let shared = known + common_prefix_len(&run_a.key[known..], &run_b.key[known..]);
    let is_a_less =
        (run_a.key.get(shared), run_a.revision) < (run_b.key.get(shared), run_b.revision);
    let (winner, loser) = if is_a_less { (a, b) } else { (b, a) };
    (winner, Player { shared: Some(shared), ..loser })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::load::sorted_run::RunBuilder;

    /// Many are equal, prefixes of each other, or differ only in zeros at their end.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let start = prop::sample::select(vec![0, 9, 10, 11, 21, 40]);
        // Long keys make runs of several chunks.
        let padding = prop::sample::select(vec![0, 0, 0, 5000]);
        (start, vec(prop::sample::select(vec![0, 1, 255]), 0..4), padding)
            .prop_map(|(start, end, padding)| [vec![1; start], end, vec![7; padding]].concat())
    }

    #[test]
    fn parts_have_about_as_many_changes() {
        let mut builder = RunBuilder::default();
        let runs = (0..4).map(|run| {
            for main in run * 20_000..(run + 1) * 20_000 {
                let key = format!("{:05}", main * 7919 % 80_000);
                builder.push(key.as_bytes(), Revision::first_of(main), Change::Tombstone);
            }
            builder.take_sorted()
        });
        let ranges = partition(runs.collect(), 4);
        assert_eq!(ranges.len(), 4);
        for range in ranges {
            let mut changes = 0;
            merge(range, |_, _, _| changes += 1);
            assert!((12_000..28_000).contains(&changes), "{changes} changes");
        }
    }

    proptest! {
        #[test]
        fn changes_come_by_key_and_revision(runs in vec(vec(key(), 0..40), 0..9), parts in 1..12_usize) {
            let (mut expected, mut builder, mut sorted) = (Vec::new(), RunBuilder::default(), Vec::new());
            for keys in runs {
                for key in keys {
                    let revision = Revision::first_of(expected.len() as i64);
                    builder.push(&key, revision, Change::Tombstone);
                    expected.push((key, revision));
                }
                // Threads return their runs in any order.
                sorted.insert(sorted.len() / 2, builder.take_sorted());
            }
            expected.sort();
            let mut merged = Vec::new();
            for range in partition(sorted, parts) {
                let start = merged.len();
                merge(range, |key, revision, _| merged.push((key.to_vec(), revision)));
                if let (1.., Some((first, _))) = (start, merged.get(start)) {
                    prop_assert!(merged[start - 1].0 < *first, "a key is in two parts");
                }
            }
            prop_assert_eq!(merged, expected);
        }
    }
}
