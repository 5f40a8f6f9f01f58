//! The optional parts of the services.

use std::sync::Arc;

use etcd_audit::AuditLog;
use prometheus::Registry;

use crate::history::archive::Archive;

/// What [`routes_with`](crate::routes_with) adds to the services. By default nothing.
#[derive(Default)]
pub struct ServiceOptions {
    pub(super) audit: Option<Arc<AuditLog>>,
    pub(super) archive: Option<Arc<dyn Archive>>,
}

impl ServiceOptions {
    /// Logs calls to `audit`, and registers its metric.
    #[must_use]
    pub fn with_audit(self, audit: Option<Arc<AuditLog>>, registry: &Registry) -> ServiceOptions {
        if let Some(log) = audit.clone() {
            crate::metrics::register_audit(registry, log);
        }
        ServiceOptions { audit, ..self }
    }

    /// Reads compacted history from `archive`.
    #[must_use]
    pub fn with_archive(self, archive: Option<Arc<dyn Archive>>) -> ServiceOptions {
        ServiceOptions { archive, ..self }
    }
}
