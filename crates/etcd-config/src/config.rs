//! The whole configuration, section by section.

use serde::Serialize;

use crate::diagnostic::Diagnostic;
use crate::sections::auth::Auth;
use crate::sections::clustering::Clustering;
use crate::sections::discovery::Discovery;
use crate::sections::logging::Logging;
use crate::sections::member::Member;
use crate::sections::monitoring::Monitoring;
use crate::sections::security::Security;
use crate::sections::tracing::Tracing;
use crate::sections::tuning::Tuning;
use crate::sections::unsafe_flags::UnsafeFlags;
use crate::settings::Settings;

/// The validated configuration of a member. The server passes each section to its component.
///
/// It serializes as one flat mapping from flag names to values, the TLS settings nested as in a
/// YAML file; passwords are left out.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Config {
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
    pub hazards: UnsafeFlags,
}

impl Config {
    /// The configuration as fields for a log line: flag names and values.
    pub fn fields(&self) -> serde_json::Map<String, serde_json::Value> {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(fields)) => fields,
            Ok(_) | Err(_) => unreachable!("a configuration is a mapping of plain values"),
        }
    }

    /// Reads all sections.
    pub(crate) fn extract(settings: &Settings) -> Result<Config, Diagnostic> {
        Ok(Config {
            member: settings.section()?,
            clustering: settings.section()?,
            discovery: settings.section()?,
            security: settings.section()?,
            auth: settings.section()?,
            monitoring: settings.section()?,
            logging: settings.section()?,
            tracing: settings.section()?,
            tuning: settings.section()?,
            hazards: settings.section()?,
        })
    }
}
