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
    pub(crate) figures: Figures,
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
        let measurements = measured
            .into_iter()
            .map(|(load, figures)| Measurement { load: load.to_owned(), figures });
        Outcome { measurements: measurements.collect(), timeline: None }
    }
}
