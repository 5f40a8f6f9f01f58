//! An array of lazily allocated histograms with the same buckets.

use std::sync::OnceLock;

use crate::{Buckets, Distribution, Histogram};

/// An array of histograms, each of which is allocated on first use.
#[derive(Debug)]
pub struct Histograms {
    scale: Buckets,
    slots: Box<[OnceLock<Box<Histogram>>]>,
}

impl Histograms {
    /// Creates an array for `len` histograms.
    pub fn new(scale: Buckets, len: usize) -> Histograms {
        Histograms { scale, slots: (0..len).map(|_| OnceLock::new()).collect() }
    }

    /// The histogram at `index`.
    ///
    /// # Panics
    /// If `index` is out of bounds.
    pub fn at(&self, index: usize) -> &Histogram {
        self.slots[index].get_or_init(|| Box::new(Histogram::new(self.scale)))
    }

    /// Snapshots of the histograms that were used, each with its index.
    pub fn distributions(&self) -> impl Iterator<Item = (usize, Distribution)> + '_ {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(index, slot)| Some((index, slot.get()?.distribution())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_used_histograms_are_listed() {
        let histograms = Histograms::new(Buckets::numbers(1.0, 3), 5);
        assert_eq!(histograms.distributions().count(), 0);
        histograms.at(3).record(2);
        histograms.at(3).record(3);
        let seen: Vec<_> = histograms.distributions().map(|(at, seen)| (at, seen.sum)).collect();
        assert_eq!(seen, [(3, 5.0)]);
    }
}
