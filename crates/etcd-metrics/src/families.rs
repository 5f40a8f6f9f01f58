//! Metric families of the Prometheus library, made when the metrics are collected.

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Bucket, LabelPair, Metric, MetricFamily, MetricType};
use prometheus::{Registry, proto};

use crate::{Counter, Distribution, Histogram};

/// The labels of a metric, sorted by name.
pub type Labels<'l> = Vec<(&'static str, &'l str)>;

/// The metric families of one collector.
#[derive(Default)]
pub struct Families {
    families: Vec<MetricFamily>,
}

impl Families {
    /// Adds a gauge.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help, [(Labels::new(), value)]);
    }

    /// Adds a gauge with an integer value.
    pub fn int_gauge(&mut self, name: &str, help: &str, value: u64) {
        self.gauge(name, help, value as f64);
    }

    /// Adds a gauge with one metric for each set of labels.
    pub fn gauges<'l>(
        &mut self,
        name: &str,
        help: &str,
        metrics: impl IntoIterator<Item = (Labels<'l>, f64)>,
    ) {
        self.add(name, help, MetricType::GAUGE, metrics, |metric, value| {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        });
    }

    /// Adds a counter.
    pub fn counter(&mut self, name: &str, help: &str, count: &Counter) {
        self.counters(name, help, [(Labels::new(), count.get())]);
    }

    /// Adds a counter with a fractional value.
    pub fn float_counter(&mut self, name: &str, help: &str, value: f64) {
        self.add(name, help, MetricType::COUNTER, [(Labels::new(), value)], set_counter);
    }

    /// Adds a counter with one metric for each set of labels.
    pub fn counters<'l>(
        &mut self,
        name: &str,
        help: &str,
        metrics: impl IntoIterator<Item = (Labels<'l>, u64)>,
    ) {
        let metrics = metrics.into_iter().map(|(labels, count)| (labels, count as f64));
        self.add(name, help, MetricType::COUNTER, metrics, set_counter);
    }

    /// Adds a histogram.
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.histograms(name, help, [(Labels::new(), histogram.distribution())]);
    }

    /// Adds a histogram with one metric for each set of labels.
    pub fn histograms<'l>(
        &mut self,
        name: &str,
        help: &str,
        metrics: impl IntoIterator<Item = (Labels<'l>, Distribution)>,
    ) {
        self.add(name, help, MetricType::HISTOGRAM, metrics, |metric, distribution| {
            let mut histogram = proto::Histogram::default();
            histogram.set_sample_count(distribution.count);
            histogram.set_sample_sum(distribution.sum);
            let buckets = distribution.places.into_iter().map(|(end, count)| {
                let mut bucket = Bucket::default();
                bucket.set_upper_bound(end);
                bucket.set_cumulative_count(count);
                bucket
            });
            histogram.set_bucket(buckets.collect());
            metric.set_histogram(histogram);
        });
    }

    /// Names the families that a scrape would leave out. The manual's list of metrics needs them.
    fn log_empty(&self) {
        for family in self.families.iter().filter(|family| family.get_metric().is_empty()) {
            let (metric, kind, help) = (family.name(), family.get_field_type(), family.help());
            tracing::debug!(metric, ?kind, help, "a metric has no series yet");
        }
    }

    fn add<'l, T>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        metrics: impl IntoIterator<Item = (Labels<'l>, T)>,
        set: impl Fn(&mut Metric, T),
    ) {
        let metrics = metrics.into_iter().map(|(labels, value)| {
            let pairs = labels.into_iter().map(|(name, value)| {
                let mut pair = LabelPair::default();
                pair.set_name(name.to_owned());
                pair.set_value(value.to_owned());
                pair
            });
            let mut metric = Metric::from_label(pairs.collect());
            set(&mut metric, value);
            metric
        });
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        family.set_metric(metrics.collect());
        self.families.push(family);
    }
}

fn set_counter(metric: &mut Metric, value: f64) {
    let mut counter = proto::Counter::default();
    counter.set_value(value);
    metric.set_counter(counter);
}

/// Makes its families on each collection.
struct FamilyCollector<C> {
    /// Identifies the collector in its registry.
    desc: Desc,
    collect: C,
}

impl<C: Fn(&mut Families) + Send + Sync> Collector for FamilyCollector<C> {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = Families::default();
        (self.collect)(&mut families);
        families.families
    }
}

/// Registers a collector: `collect` adds its families whenever the registry is gathered.
///
/// # Panics
/// If the registry has a collector of this name.
pub fn register(
    registry: &Registry,
    name: &str,
    collect: impl Fn(&mut Families) + Send + Sync + 'static,
) {
    if tracing::enabled!(tracing::Level::DEBUG) {
        let mut families = Families::default();
        collect(&mut families);
        families.log_empty();
    }
    let desc = Desc::new(name.to_owned(), "A collector.".to_owned(), vec![], Default::default());
    let desc = desc.expect("the name is valid for a metric");
    let registered = registry.register(Box::new(FamilyCollector { desc, collect }));
    registered.expect("each collector is registered once");
}
