//! The named figures of one measurement, and statistics over several runs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// A percentile of fewer samples is not reported.
pub(crate) const MIN_SAMPLES: u64 = 1000;

/// A server keeps up if so much of the offered load is done, within this 99th percentile.
const MIN_DONE_PERCENT: f64 = 99.0;
const MAX_P99_MS: f64 = 1000.0;

/// The values of one measurement. A name includes the unit, as in "p99 ms".
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Figures(BTreeMap<Cow<'static, str>, f64>);

impl Figures {
    pub(crate) fn set(&mut self, name: &'static str, value: f64) {
        self.0.insert(Cow::Borrowed(name), value);
    }

    /// Sets the latency at `quantile` in milliseconds, unless there are fewer than [`MIN_SAMPLES`].
    pub(crate) fn set_percentile(
        &mut self,
        name: &'static str,
        microseconds: &Histogram<u64>,
        quantile: f64,
    ) {
        if microseconds.len() >= MIN_SAMPLES {
            self.set(name, microseconds.value_at_quantile(quantile) as f64 / 1000.0);
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// Drops all figures but one.
    pub(crate) fn only(mut self, name: &str) -> Figures {
        self.0.retain(|kept, _| kept == name);
        self
    }

    /// Whether the server kept up with a fixed rate. A closed loop has none to fall behind.
    pub(crate) fn kept_up(&self) -> bool {
        let Some(rate) = self.get("rate") else { return true };
        let done = self.get("requests/s").map(|done| 100.0 * done / rate);
        let percentages = [done, self.get("events %")];
        // A short run has no percentiles.
        let overall = self.get("p99 ms").or(self.get("max ms"));
        let latencies = [overall, self.get("write p99 ms"), self.get("event p99 ms")];
        percentages.into_iter().flatten().all(|percent| percent >= MIN_DONE_PERCENT)
            && latencies.into_iter().flatten().all(|latency| latency < MAX_P99_MS)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(AsRef::as_ref)
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures: Vec<_> =
            self.0.iter().map(|(name, value)| format!("{name} {value:.2}")).collect();
        formatter.write_str(&figures.join(", "))
    }
}

/// The minimum, median and maximum of a set of numbers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Spread {
    pub(crate) least: f64,
    pub(crate) median: f64,
    pub(crate) greatest: f64,
}

impl Spread {
    /// Returns `None` if there are no numbers.
    pub(crate) fn of(numbers: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut numbers: Vec<f64> = numbers.into_iter().collect();
        numbers.sort_by(f64::total_cmp);
        let (least, greatest) = (*numbers.first()?, *numbers.last()?);
        let middle = numbers.len() / 2;
        let median = match numbers.len() % 2 {
            0 => f64::midpoint(numbers[middle - 1], numbers[middle]),
            _ => numbers[middle],
        };
        Some(Spread { least, median, greatest })
    }
}

/// One server's figure divided by another's.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Ratio {
    /// The quotient of the medians.
    pub(crate) of_medians: f64,
    /// The lowest ratio within a pair of consecutive runs.
    pub(crate) from: f64,
    /// The highest ratio within a pair of consecutive runs.
    pub(crate) to: f64,
}

impl Ratio {
    /// Pairs the runs by index. Returns `None` if there is no pair or if the median of `theirs` is
    /// zero.
    pub(crate) fn of(ours: &[Option<f64>], theirs: &[Option<f64>]) -> Option<Ratio> {
        let median = |runs: &[Option<f64>]| Spread::of(runs.iter().copied().flatten());
        let of_medians = median(ours)?.median / median(theirs)?.median;
        let pairs =
            ours.iter().zip(theirs).filter_map(|(ours, theirs)| Some((*ours)? / (*theirs)?));
        let pairs = Spread::of(pairs.filter(|ratio| ratio.is_finite()))?;
        let ratio = Ratio { of_medians, from: pairs.least, to: pairs.greatest };
        of_medians.is_finite().then_some(ratio)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle_or_between_two() {
        let median = |numbers: &[f64]| Spread::of(numbers.iter().copied()).map(|s| s.median);
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }

    #[test]
    fn a_ratio_is_that_of_medians_and_its_spread_that_of_pairs() {
        let ours = [Some(10.0), Some(30.0), Some(20.0)];
        let theirs = [Some(10.0), Some(10.0), Some(40.0)];
        let ratio = Ratio::of(&ours, &theirs);
        assert_eq!(ratio, Some(Ratio { of_medians: 2.0, from: 0.5, to: 3.0 }));
    }

    #[test]
    fn a_run_without_the_figure_is_not_paired() {
        let ratio = Ratio::of(&[Some(10.0), None], &[Some(5.0), Some(1.0)]);
        assert_eq!(ratio, Some(Ratio { of_medians: 10.0 / 3.0, from: 2.0, to: 2.0 }));
        assert_eq!(Ratio::of(&[None], &[Some(5.0)]), None);
    }

    #[test]
    fn a_zero_divisor_gives_no_ratio() {
        assert_eq!(Ratio::of(&[Some(1.0)], &[Some(0.0)]), None);
    }
}
