//! The whole configuration, section by section.

use serde::Serialize;

use crate::diagnostic::Diagnostic;
use crate::sections::audit::Audit;
use crate::sections::auth::Auth;
use crate::sections::backup::Backup;
use crate::sections::clustering::Clustering;
use crate::sections::discovery::Discovery;
use crate::sections::limits::Limits;
use crate::sections::logging::Logging;
use crate::sections::member::Member;
use crate::sections::monitoring::Monitoring;
use crate::sections::role::Role;
use crate::sections::security::Security;
use crate::sections::tracing::Tracing;
use crate::sections::tuning::Tuning;
use crate::sections::unsafe_flags::UnsafeFlags;
use crate::settings::Settings;

/// The validated configuration of a member. The server passes each section to its component.
///
/// It serializes as one flat mapping from the names of etcd's flags to their values, the TLS settings
/// nested as in a YAML file; passwords are left out.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ServerConfig {
    /// The member's name, directories, listeners and limits.
    #[serde(flatten)]
    pub member: Member,
    /// The advertised URLs and the bootstrap settings.
    #[serde(flatten)]
    pub clustering: Clustering,
    /// Discovery of the initial members through a discovery service or DNS.
    #[serde(flatten)]
    pub discovery: Discovery,
    /// Client and peer TLS, and HTTP access control.
    #[serde(flatten)]
    pub security: Security,
    /// Auth tokens and password hashing.
    #[serde(flatten)]
    pub auth: Auth,
    /// Metrics and profiling.
    #[serde(flatten)]
    pub monitoring: Monitoring,
    /// The log level, format and outputs.
    #[serde(flatten)]
    pub logging: Logging,
    /// The export of OpenTelemetry spans.
    #[serde(flatten)]
    pub tracing: Tracing,
    /// Intervals and limits of background tasks.
    #[serde(flatten)]
    pub tuning: Tuning,
    /// Flags that can cause data loss.
    #[serde(flatten)]
    pub unsafe_flags: UnsafeFlags,
    /// Authors and the audit log.
    #[serde(skip)]
    pub audit: Audit,
    /// The continuous backup.
    #[serde(skip)]
    pub backup: Backup,
    /// The part that the member takes in its cluster.
    #[serde(skip)]
    pub role: Role,
    /// What clients may take of the member.
    #[serde(skip)]
    pub limits: Limits,
}

impl ServerConfig {
    /// The names and values of etcd's flags, as fields for a log line. It leaves out the sections `audit`,
    /// `backup`, `role` and `limits`, which etcd does not have. The names are sorted, unless the program turns on
    /// serde_json's feature `preserve_order`.
    pub fn fields(&self) -> serde_json::Map<String, serde_json::Value> {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(fields)) => fields,
            Ok(_) | Err(_) => unreachable!("a configuration is a mapping of plain values"),
        }
    }

    /// Like [`ServerConfig::fields`], for the flags that etcd does not have.
    pub(crate) fn own_fields(&self) -> serde_json::Map<String, serde_json::Value> {
        let sections = serde_json::json!([self.audit, self.backup, self.role, self.limits]);
        let sections = sections.as_array().into_iter().flatten();
        sections.filter_map(serde_json::Value::as_object).flat_map(Clone::clone).collect()
    }

    /// Reads all sections.
    pub(crate) fn extract(settings: &Settings) -> Result<ServerConfig, Diagnostic> {
        Ok(ServerConfig {
            member: settings.section()?,
            clustering: settings.section()?,
            discovery: settings.section()?,
            security: settings.section()?,
            auth: settings.section()?,
            monitoring: settings.section()?,
            logging: settings.section()?,
            tracing: settings.section()?,
            tuning: settings.section()?,
            unsafe_flags: settings.section()?,
            audit: settings.section()?,
            backup: settings.section()?,
            role: settings.section()?,
            limits: settings.section()?,
        })
    }
}
