//! The changes of a revision in the order of their keys. There, those of any watcher are one span.

use std::ops::Range;

/// It is made once for a revision, so a watcher costs the same however many changes it gets.
#[derive(Debug)]
pub(crate) struct KeyOrder {
    /// The positions of the changes in their revision, by key.
    pub(crate) positions: Box<[u32]>,
    /// How many puts come before each index of `positions`, and before its end.
    puts_before: Box<[u32]>,
    /// The index after each run: changes of one kind that follow each other in both orders, as the deletes of a range do.
    run_ends: Box<[u32]>,
}

impl KeyOrder {
    /// `change` gives the key at a position, and whether it was put.
    pub(crate) fn new<'c>(count: usize, change: impl Fn(usize) -> (&'c [u8], bool)) -> KeyOrder {
        let mut positions: Box<[u32]> = (0..).take(count).collect();
        positions.sort_by_key(|position| change(*position as usize).0);
        let is_put = |position: &u32| change(*position as usize).1;
        let puts = sums(positions.iter().map(|position| u32::from(is_put(position))));
        let runs = positions.chunk_by(|one, next| one + 1 == *next && is_put(one) == is_put(next));
        KeyOrder {
            puts_before: [0].into_iter().chain(puts).collect(),
            run_ends: sums(runs.map(|run| run.len() as u32)).collect(),
            positions,
        }
    }

    pub(crate) fn puts(&self, span: &Range<usize>) -> usize {
        (self.puts_before[span.end] - self.puts_before[span.start]) as usize
    }

    /// The positions in a span, run by run.
    pub(crate) fn runs(&self, mut span: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let first = self.run_ends.partition_point(|end| *end as usize <= span.start);
        self.run_ends[first..].iter().map_while(move |end| {
            let len = span.end.min(*end as usize) - span.start;
            let position = *self.positions[span.clone()].first()? as usize;
            span.start += len;
            Some(position..position + len)
        })
    }
}

fn sums(numbers: impl Iterator<Item = u32>) -> impl Iterator<Item = u32> {
    numbers.scan(0, |sum, number| {
        *sum += number;
        Some(*sum)
    })
}
