//! The results of one run of a scenario on one program.

use serde::{Deserialize, Serialize};

use crate::figures::Figures;

/// The figures of each load, by the load's name.
pub(crate) type Measured = Vec<(&'static str, Figures)>;

/// The results of one run of a scenario.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) measurements: Vec<Measurement>,
    pub(crate) timeline: Option<Timeline>,
}

/// The results of one load.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) load: String,
    /// Set if the measurement is a point of a curve.
    pub(crate) point: Option<Point>,
    pub(crate) figures: Figures,
}

/// Identifies the curve that a measurement belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(crate) chart: Chart,
    /// The name of the curve.
    pub(crate) curve: String,
}

/// The kind of a chart, which determines its x axis.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Chart {
    /// The x axis is the number of stored keys.
    Growth,
    /// The x axis is the offered request rate.
    Offered,
    /// The x axis is the size of a Kubernetes cluster.
    Nodes,
}

impl Chart {
    /// Returns the name of the figure that is a point's x coordinate.
    pub(crate) fn x_figure(self) -> &'static str {
        match self {
            Chart::Growth => "keys",
            Chart::Offered => "rate",
            Chart::Nodes => "nodes",
        }
    }
}

/// The samples of a run, one per second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Timeline {
    pub(crate) samples: Vec<Sample>,
}

/// The state of the members at one moment under load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The time since the load started.
    pub(crate) seconds: f64,
    /// The number of responses since the load started.
    pub(crate) answers: u64,
    /// One entry per member.
    pub(crate) resident_bytes: Vec<u64>,
    /// One entry per member.
    pub(crate) disk_bytes: Vec<u64>,
    /// The leader ID that each member reports; 0 if it has no leader or did not respond.
    pub(crate) leaders: Vec<u64>,
}

impl From<Measured> for Outcome {
    fn from(measured: Measured) -> Outcome {
        let measurements = measured.into_iter().map(|(load, figures)| Measurement {
            load: load.to_owned(),
            point: None,
            figures,
        });
        Outcome { measurements: measurements.collect(), timeline: None }
    }
}
