//! What a member tells its services.

use std::path::PathBuf;
use std::sync::Arc;

use etcd_audit::AuditLog;
use etcd_spans::Spans;

use crate::{
    Archive, Authentication, Defragmenting, Health, Leases, Limits, Metrics, Ports,
    Reconfiguration, Retention, Stopping,
};

/// The options of [`MemberServices`](crate::MemberServices).
#[non_exhaustive]
pub struct ApiOptions {
    /// The version of etcd that clients see, like "3.7.5".
    pub server_version: &'static str,
    /// Authenticates clients.
    pub authentication: Authentication,
    /// The options of leases.
    pub leases: Leases,
    /// The options of membership changes.
    pub reconfiguration: Reconfiguration,
    /// Counts calls.
    pub metrics: Metrics,
    /// The limits of requests; by default etcd's.
    pub limits: Limits,
    /// The status of the health service.
    pub health: Health,
    /// Whether all responses have a header, and headers name the leader; by default they do.
    /// Otherwise responses have exactly the headers of etcd 3.7.
    pub extended_headers: bool,
    /// What the listeners know of the clients; by default nothing.
    pub ports: Ports,
    /// Signals that the member stops.
    pub stopping: Stopping,
    /// Traces requests.
    pub spans: Option<Spans>,
    /// Logs calls.
    pub audit: Option<Arc<AuditLog>>,
    /// Has the history that was compacted.
    pub archive: Option<Arc<dyn Archive>>,
    /// Whether only root may read that history; by default that is so. Otherwise every user may who can read the keys.
    pub root_only_archive: bool,
    /// Whether a TLS listener demands certificates of clients. While authentication is off, only a caller with a
    /// certificate then sees the names and addresses of others.
    pub clients_need_certificates: bool,
    /// What automatic compaction keeps, if the member runs it. The first keyspace needs a period of ten minutes or more.
    pub retention: Option<Retention>,
    /// The file in which automatic compaction keeps its samples. Without one, the retention begins anew at each start.
    pub compaction_samples: Option<PathBuf>,
}

impl ApiOptions {
    /// Takes the options that have no default.
    pub fn new(
        server_version: &'static str,
        authentication: Authentication,
        leases: Leases,
        reconfiguration: Reconfiguration,
        metrics: Metrics,
    ) -> ApiOptions {
        ApiOptions {
            server_version,
            authentication,
            leases,
            reconfiguration,
            metrics,
            limits: Limits::default(),
            health: Health::new(Defragmenting::Serving),
            extended_headers: true,
            ports: Ports::default(),
            stopping: Stopping::default(),
            spans: None,
            audit: None,
            archive: None,
            root_only_archive: true,
            clients_need_certificates: false,
            retention: None,
            compaction_samples: None,
        }
    }
}
