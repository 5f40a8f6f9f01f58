//! The latencies between two readings of a Prometheus histogram.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client_core::metrics::{Metrics, label};
use etcd_config::duration;

/// Cumulative rates by upper bound. `Duration::MAX` stands for no bound.
#[derive(Default)]
pub(super) struct Histogram(BTreeMap<Duration, f64>);

/// Two readings of one process's metrics.
pub(super) struct Window<'m> {
    pub(super) before: &'m Metrics,
    pub(super) after: &'m Metrics,
    pub(super) seconds: f64,
}

impl Window<'_> {
    /// The labels of each series of a counter, with its increase per second.
    pub(super) fn rates(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        let before: BTreeMap<_, _> = self.before.series(name).collect();
        self.after.series(name).map(move |(labels, value)| {
            (labels, (value - before.get(labels).unwrap_or(&0.0)).max(0.0) / self.seconds)
        })
    }

    /// All series of a histogram together.
    pub(super) fn histogram(&self, buckets: &str) -> Histogram {
        let mut histogram = Histogram::default();
        self.rates(buckets).for_each(|(labels, rate)| histogram.add(labels, rate));
        histogram
    }
}

impl Histogram {
    pub(super) fn add(&mut self, labels: &str, rate: f64) {
        if let Some(seconds) = label(labels, "le").and_then(|bound| bound.parse().ok()) {
            *self
                .0
                .entry(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
                .or_default() += rate;
        }
    }

    /// Observations per second.
    pub(super) fn rate(&self) -> f64 {
        self.0.values().copied().fold(0.0, f64::max)
    }

    /// The upper bound of the bucket that has the quantile, if there are observations.
    pub(super) fn bound(&self, quantile: f64) -> Option<Duration> {
        let rank = self.rate() * quantile;
        self.0.iter().find(|&(_, &rate)| rate > 0.0 && rate >= rank).map(|(&bound, _)| bound)
    }

    /// The bound of a quantile. Above all bounds it is the highest one, as in Prometheus.
    pub(super) fn seconds(&self, quantile: f64) -> Option<f64> {
        Some(self.bound(quantile)?.min(self.highest_bound()).as_secs_f64())
    }

    fn highest_bound(&self) -> Duration {
        self.0.keys().copied().nth_back(1).unwrap_or_default()
    }

    pub(super) fn display(&self, quantile: f64) -> String {
        match self.bound(quantile) {
            None => "-".to_owned(),
            Some(Duration::MAX) => format!(">{}", duration::format(self.highest_bound())),
            Some(bound) => format!("<{}", duration::format(bound)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_cover_only_the_window() {
        let reading = |counts: [u32; 3]| {
            let buckets = ["0.001", "0.5", "+Inf"].iter().zip(counts);
            Metrics(
                buckets.map(|(bound, count)| format!("b{{le=\"{bound}\"}} {count}\n")).collect(),
            )
        };
        let (before, after) = (&reading([0, 1000, 1000]), &reading([150, 1199, 1200]));
        let histogram = Window { before, after, seconds: 2.0 }.histogram("b");
        assert_eq!(histogram.rate(), 100.0);
        assert_eq!(
            [0.5, 0.99, 1.0].map(|quantile| histogram.display(quantile)),
            ["<1ms", "<500ms", ">500ms"]
        );
        assert_eq!(Window { before: after, after, seconds: 2.0 }.histogram("b").display(0.5), "-");
    }
}
