//! The Maintenance service, and the Health service of gRPC.

pub(crate) mod health;
pub(crate) mod member_status;
mod keyspace_size;
mod snapshot_file;
pub(crate) mod snapshot;
pub(crate) mod downgrade;
pub(crate) mod service;
pub(crate) mod health_service;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod downgrade_tests;
#[cfg(test)]
mod health_tests;

use std::sync::Arc;

use self::downgrade::Downgrader;
use self::health::Health;
use self::health_service::HealthService;
use self::member_status::StatusReporter;
use self::service::MaintenanceService;
use self::snapshot::SnapshotSender;
use crate::components::Components;

/// The Maintenance service and the Health service.
pub(crate) struct MaintenanceServices {
    pub(crate) service: Arc<MaintenanceService>,
    pub(crate) health_service: Arc<HealthService>,
}

impl MaintenanceServices {
    pub(crate) fn new(
        member: &Components,
        health: &Health,
        server_version: &'static str,
    ) -> MaintenanceServices {
        let status_reporter = Arc::new(StatusReporter {
            raft: member.raft.clone(),
            views: member.views.clone(),
            member_id: member.member_id,
            server_version,
            headers: member.headers.clone(),
        });
        let snapshots = Arc::new(SnapshotSender {
            views: member.views.clone(),
            headers: member.headers.clone(),
            admission: member.admission.clone(),
        });
        let downgrader = Arc::new(Downgrader {
            raft: member.raft.clone(),
            views: member.views.clone(),
            headers: member.headers.clone(),
            writer: member.writer.clone(),
        });
        let service = Arc::new(MaintenanceService {
            raft: member.raft.clone(),
            views: member.views.clone(),
            limits: member.limits.clone(),
            health: health.clone(),
            defragmenting: Arc::default(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            writer: member.writer.clone(),
            status_reporter: status_reporter.clone(),
            snapshots: snapshots.clone(),
            downgrader: downgrader.clone(),
        });
        let health_service =
            Arc::new(HealthService { health: health.clone(), stopping: member.stopping.clone() });
        MaintenanceServices { service, health_service }
    }
}
