//! Merges sorted runs with a loser tree that knows the common prefixes of the keys.
//!
//! Each node has the loser of its match, and the length of the prefix that it shares with the winner. On the path of
//! the last winner all these lengths refer to one key, so the longer prefix wins without a look at the keys.

use crate::Revision;
use crate::common_prefix::common_prefix_len;
use crate::index::Change;
use crate::sorted_run::SortedRun;

/// The current change of a run.
#[derive(Clone, Copy, Default)]
struct Player {
    run: usize,
    /// `None` once the run has ended, which loses every match.
    shared: Option<usize>,
}

/// Passes the changes of all runs to `visit`, in the order of key and revision.
pub(crate) fn merge(mut runs: Vec<SortedRun>, mut visit: impl FnMut(&[u8], Revision, Change)) {
    // The root is node 1, the children of node n are 2n and 2n + 1, and the runs are the last nodes.
    let count = runs.len();
    let mut losers = vec![Player::default(); count];
    let mut winners = losers.clone();
    winners
        .extend(runs.iter_mut().enumerate().map(|(run, it)| Player { run, shared: it.advance() }));
    for node in (1..count).rev() {
        (winners[node], losers[node]) = play(&runs, winners[2 * node], winners[2 * node + 1]);
    }
    let mut winner = winners.get(1).copied().unwrap_or_default();
    while winner.shared.is_some() {
        let run = &mut runs[winner.run];
        visit(&run.key, run.revision, run.change);
        winner.shared = run.advance();
        let mut node = (count + winner.run) / 2;
        while node > 0 {
            (winner, losers[node]) = play(&runs, winner, losers[node]);
            node /= 2;
        }
    }
}

/// Returns the winner and the loser. The prefixes of both must refer to one key that is not greater than theirs.
fn play(runs: &[SortedRun], a: Player, b: Player) -> (Player, Player) {
    let Some(known) = a.shared.filter(|_| a.shared == b.shared) else {
        return if a.shared > b.shared { (a, b) } else { (b, a) };
    };
    let (run_a, run_b) = (&runs[a.run], &runs[b.run]);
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
    use crate::sorted_run::RunBuilder;

    /// Many are equal, prefixes of each other, or differ only in zeros at their end.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let start = prop::sample::select(vec![0, 9, 10, 11, 21, 40]);
        (start, vec(prop::sample::select(vec![0, 1, 255]), 0..4))
            .prop_map(|(start, end)| [vec![1; start], end].concat())
    }

    proptest! {
        #[test]
        fn changes_come_by_key_and_revision(runs in vec(vec(key(), 0..40), 0..9)) {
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
            merge(sorted, |key, revision, _| merged.push((key.to_vec(), revision)));
            prop_assert_eq!(merged, expected);
        }
    }
}
