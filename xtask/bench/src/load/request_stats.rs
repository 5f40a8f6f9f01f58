//! Latency histograms and failure counts of a load, and the figures computed from them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use hdrhistogram::Histogram;
use tonic::Status;

use crate::figures::Figures;
use crate::resource_usage::Usage;

/// The precision of the histograms.
const SIGNIFICANT_DIGITS: u8 = 3;
/// A measurement is invalid if a larger fraction of its requests failed.
const MAX_FAILURE_RATIO: f64 = 0.001;

/// The statistics of a group of clients.
pub(crate) struct RequestStats {
    microseconds: Histogram<u64>,
    /// One histogram per kind of request, if the workload has several kinds.
    kinds: Vec<Histogram<u64>>,
    /// The number of failures by status.
    failures: BTreeMap<String, u64>,
    /// The total that the requests transferred, in bytes, keys or events.
    moved: u64,
}

/// The amount that a request transferred, or its error.
type RequestResult = Result<u64, Status>;

impl RequestStats {
    pub(crate) fn new(kinds: usize) -> Result<RequestStats> {
        let microseconds = Histogram::new(SIGNIFICANT_DIGITS)?;
        let kinds = vec![microseconds.clone(); kinds];
        Ok(RequestStats { microseconds, kinds, failures: BTreeMap::new(), moved: 0 })
    }

    pub(crate) fn record(
        &mut self,
        outcome: RequestResult,
        kind: usize,
        latency: Duration,
    ) -> Result<()> {
        match outcome {
            Ok(moved) => {
                let microseconds = latency.as_micros() as u64;
                self.microseconds.record(microseconds)?;
                if let Some(kind) = self.kinds.get_mut(kind) {
                    kind.record(microseconds)?;
                }
                self.moved += moved;
            }
            Err(status) => {
                let status = format!("{:?}: {}", status.code(), status.message());
                *self.failures.entry(status).or_default() += 1;
            }
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, other: &RequestStats) -> Result<()> {
        self.microseconds.add(&other.microseconds)?;
        for (kind, other) in self.kinds.iter_mut().zip(&other.kinds) {
            kind.add(other)?;
        }
        for (status, count) in &other.failures {
            *self.failures.entry(status.clone()).or_default() += count;
        }
        self.moved += other.moved;
        Ok(())
    }

    /// How many requests failed, by the status that they got.
    pub(crate) fn failures(&self) -> &BTreeMap<String, u64> {
        &self.failures
    }

    /// Computes the figures of a measurement that lasted `seconds`. `kinds` names the figure of
    /// each kind of request. Fails if no request succeeded or more than [`MAX_FAILURE_RATIO`]
    /// failed.
    pub(crate) fn figures(&self, seconds: f64, kinds: &[&'static str]) -> Result<Figures> {
        let requests = self.microseconds.len() as f64;
        let failed = self.failed();
        if requests == 0.0 || failed / (requests + failed) > MAX_FAILURE_RATIO {
            bail!("{failed} requests failed and {requests} did not: {:?}", self.failures);
        }
        Ok(self.figures_ignoring_failures(seconds, kinds))
    }

    /// Like [`RequestStats::figures`], but accepts any number of failures.
    pub(crate) fn figures_ignoring_failures(
        &self,
        seconds: f64,
        kinds: &[&'static str],
    ) -> Figures {
        let mut figures = Figures::default();
        figures.set("requests/s", self.microseconds.len() as f64 / seconds);
        figures.set("moved/s", self.moved as f64 / seconds);
        figures.set("failed", self.failed());
        for (name, quantile) in
            [("p50 ms", 0.5), ("p90 ms", 0.9), ("p99 ms", 0.99), ("p99.9 ms", 0.999)]
        {
            figures.set_percentile(name, &self.microseconds, quantile);
        }
        figures.set("max ms", self.microseconds.max() as f64 / 1000.0);
        for (name, microseconds) in kinds.iter().zip(&self.kinds) {
            figures.set_percentile(name, microseconds, 0.99);
        }
        figures
    }

    fn failed(&self) -> f64 {
        self.failures.values().sum::<u64>() as f64
    }

    /// Adds the CPU time and disk writes per 1000 requests to the figures.
    pub(crate) fn add_costs(&self, figures: &mut Figures, servers: Usage, own: Usage) {
        let thousands = self.microseconds.len() as f64 / 1000.0;
        figures.set("server CPU s/1000", servers.cpu_seconds / thousands);
        figures.set("client CPU s/1000", own.cpu_seconds / thousands);
        figures.set("written KiB/1000", servers.written_bytes as f64 / 1024.0 / thousands);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(succeeded: u64, failed: u64) -> RequestStats {
        let mut stats = RequestStats::new(2).expect("digits");
        for number in 0..succeeded {
            let latency = Duration::from_millis(number % 10 + 1);
            stats.record(Ok(3), (number % 2) as usize, latency).expect("a latency");
        }
        for _ in 0..failed {
            let failure = Err(Status::unavailable("gone"));
            stats.record(failure, 0, Duration::ZERO).expect("a failure");
        }
        stats
    }

    #[test]
    fn stats_are_merged_by_kind() {
        let mut sum = stats(1000, 0);
        sum.add(&stats(1000, 0)).expect("the same digits");
        let figures = sum.figures(200.0, &["even", "odd"]).expect("no failures");
        let figure = |name| figures.get(name).map(f64::round);
        assert_eq!(figure("requests/s"), Some(10.0));
        assert_eq!(figure("moved/s"), Some(30.0));
        assert_eq!((figure("even"), figure("odd")), (Some(9.0), Some(10.0)));
    }

    #[test]
    fn a_percentile_needs_a_thousand_samples_of_its_kind() {
        let has = |count, name| {
            stats(count, 0).figures_ignoring_failures(1.0, &["even"]).get(name).is_some()
        };
        assert!(has(1000, "p99 ms") && has(999, "max ms"));
        assert!(!has(999, "p99 ms") && !has(999, "p50 ms") && !has(1000, "even"));
    }

    #[test]
    fn a_measurement_with_too_many_failures_is_invalid() {
        assert!(stats(9999, 1).figures(1.0, &[]).is_ok());
        let error = stats(10, 1).figures(1.0, &[]).expect_err("one of eleven failed");
        assert!(error.to_string().contains("gone"));
        assert!(stats(0, 0).figures(1.0, &[]).is_err());
    }
}
