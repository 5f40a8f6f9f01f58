//! Creates the traces of requests.

use std::sync::Arc;
use std::time::Duration;

use crate::export::Exporter;
use crate::{ApplyTimes, Error, ExportOptions, Recent};

/// Creates traces. It is cheap to clone.
#[derive(Clone)]
pub struct Spans(Arc<Parts>);

struct Parts {
    exporter: Option<Exporter>,
    recent: Option<Recent>,
    applies: ApplyTimes,
}

impl Spans {
    /// Starts tracing. Returns `None` if neither `export` nor `recent` is given, so that requests
    /// have no overhead then.
    ///
    /// # Errors
    /// The address of the collector is invalid. It is no error if the collector does not respond.
    ///
    /// # Panics
    /// Outside of a tokio runtime, which the exporter needs.
    pub fn start(
        export: Option<&ExportOptions>,
        recent: Option<Recent>,
    ) -> Result<Option<Spans>, Error> {
        if export.is_none() && recent.is_none() {
            return Ok(None);
        }
        let exporter = export.map(Exporter::start).transpose()?;
        Ok(Some(Spans(Arc::new(Parts { exporter, recent, applies: ApplyTimes::default() }))))
    }

    /// Receives the times at which commands are applied.
    pub fn applies(&self) -> &ApplyTimes {
        &self.0.applies
    }

    /// Exports the pending spans and stops. Blocks for at most `limit`.
    pub fn stop(&self, limit: Duration) {
        if let Some(exporter) = &self.0.exporter {
            exporter.stop(limit);
        }
    }

    pub(crate) fn exporter(&self) -> Option<&Exporter> {
        self.0.exporter.as_ref()
    }

    pub(crate) fn recent(&self) -> Option<&Recent> {
        self.0.recent.as_ref()
    }
}
