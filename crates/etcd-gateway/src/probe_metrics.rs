//! The metrics of health checks and of scrapes.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

/// Counts health checks and scrapes. Cheap to clone; clones share the counters.
#[derive(Clone)]
pub struct ProbeMetrics {
    healthy: IntCounter,
    unhealthy: IntCounter,
    checks: IntCounterVec,
    results: IntGaugeVec,
    scrapes: IntCounterVec,
    scraping: IntGauge,
}

impl ProbeMetrics {
    /// Creates the metrics and registers them in `registry`.
    ///
    /// # Panics
    /// If the registry has metrics of these names already.
    #[must_use]
    pub fn new(registry: &Registry) -> ProbeMetrics {
        let valid = "the metric names are valid and unique";
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help).expect(valid);
            registry.register(Box::new(counter.clone())).expect(valid);
            counter
        };
        let counters = |name: &str, help: &str, labels: &[&str]| {
            let counters = IntCounterVec::new(Opts::new(name, help), labels).expect(valid);
            registry.register(Box::new(counters.clone())).expect(valid);
            counters
        };
        let results = Opts::new(
            "etcd_server_healthcheck",
            "The result of the last run of each health check.",
        );
        let results = IntGaugeVec::new(results, &["name", "type"]).expect(valid);
        registry.register(Box::new(results.clone())).expect(valid);
        let scraping = "promhttp_metric_handler_requests_in_flight";
        let scraping = IntGauge::new(scraping, "The number of scrapes in progress.").expect(valid);
        registry.register(Box::new(scraping.clone())).expect(valid);
        let scrapes = "promhttp_metric_handler_requests_total";
        let scrapes = counters(scrapes, "The number of scrapes by HTTP status code.", &["code"]);
        // As in etcd, these series exist before the first scrape.
        for code in ["200", "500", "503"] {
            scrapes.with_label_values(&[code]);
        }
        ProbeMetrics {
            healthy: counter(
                "etcd_server_health_success",
                "The number of successful health checks.",
            ),
            unhealthy: counter(
                "etcd_server_health_failures",
                "The number of failed health checks.",
            ),
            checks: counters(
                "etcd_server_healthchecks_total",
                "The number of liveness and readiness checks by result.",
                &["name", "status", "type"],
            ),
            results,
            scrapes,
            scraping,
        }
    }

    /// Records the result of a `/health` request.
    pub(crate) fn count_health<E>(&self, result: &Result<(), E>) {
        match result {
            Ok(()) => self.healthy.inc(),
            Err(_) => self.unhealthy.inc(),
        }
    }

    /// Records the result of one check of `/livez` or `/readyz`.
    pub(crate) fn count_check<E>(&self, kind: &str, name: &str, result: &Result<(), E>) {
        let status = if result.is_ok() { "success" } else { "error" };
        self.checks.with_label_values(&[name, status, kind]).inc();
        self.results.with_label_values(&[name, kind]).set(i64::from(result.is_ok()));
    }

    /// Counts a scrape as in flight until the returned guard is dropped.
    pub(crate) fn begin_scrape(&self) -> Scrape<'_> {
        self.scraping.inc();
        Scrape { metrics: self }
    }
}

/// A guard for a scrape in flight. It is dropped early if the client disconnects.
pub(crate) struct Scrape<'a> {
    metrics: &'a ProbeMetrics,
}

impl Scrape<'_> {
    /// Records a completed scrape with its HTTP status code.
    pub(crate) fn end(self, code: &str) {
        self.metrics.scrapes.with_label_values(&[code]).inc();
    }
}

impl Drop for Scrape<'_> {
    fn drop(&mut self) {
        self.metrics.scraping.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::TextEncoder;

    #[test]
    fn a_scrape_is_in_flight_until_it_ends_or_is_dropped() {
        let metrics = ProbeMetrics::new(&Registry::new());
        let scrape = metrics.begin_scrape();
        let left = metrics.begin_scrape();
        assert_eq!(metrics.scraping.get(), 2);
        scrape.end("200");
        drop(left);
        assert_eq!(metrics.scraping.get(), 0);
        assert_eq!(metrics.scrapes.with_label_values(&["200"]).get(), 1);
    }

    #[test]
    fn checks_are_counted_by_result() {
        let registry = Registry::new();
        let metrics = ProbeMetrics::new(&registry);
        metrics.count_health::<()>(&Ok(()));
        metrics.count_check("readyz", "non_learner", &Err("it is one"));
        let text = TextEncoder::new().encode_to_string(&registry.gather()).expect("text");
        for line in [
            "etcd_server_health_success 1",
            "etcd_server_health_failures 0",
            "etcd_server_healthcheck{name=\"non_learner\",type=\"readyz\"} 0",
            "etcd_server_healthchecks_total{name=\"non_learner\",status=\"error\",type=\"readyz\"} 1",
            "promhttp_metric_handler_requests_total{code=\"503\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
