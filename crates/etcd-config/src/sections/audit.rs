//! Section Authors and audit: flags that etcd does not have.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::field;
use crate::flag::Flag;
use crate::flag::kind::Kind;

/// What a member records of its callers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Audit {
    /// Whether the writes of this member's clients name their authors.
    pub record_authors: bool,
    /// The path of the audit log.
    #[serde(deserialize_with = "field::optional_path")]
    pub audit_log: Option<PathBuf>,
    /// The kinds of requests that are logged.
    pub audit_events: Vec<String>,
    /// Every request for keys with these prefixes is logged.
    pub audit_prefixes: Vec<String>,
    /// The size at which the log is rotated, in MiB.
    pub audit_log_max_megabytes: u64,
    /// How many rotated files are kept; zero for all.
    pub audit_log_max_backups: u64,
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "record-authors",
        Kind::Bool,
        "true",
        "Keep the user, certificate and address of each write, for `etcdctl history`.",
    ),
    Flag::new(
        "audit-log",
        Kind::Text,
        "",
        "File that gets a line of JSON for each audited request, or 'stdout'.",
    ),
    Flag::new(
        "audit-events",
        Kind::List,
        "writes,admin,logins,denied",
        "Requests to audit, of 'writes', 'admin', 'logins', 'denied' and 'reads'.",
    ),
    Flag::new(
        "audit-prefixes",
        Kind::List,
        "",
        "Also audit all reads and writes of keys with these prefixes, separated by commas.",
    ),
    Flag::new(
        "audit-log-max-megabytes",
        Kind::Uint,
        "100",
        "Size at which the audit log is rotated; 0 is never.",
    ),
    Flag::new("audit-log-max-backups", Kind::Uint, "10", "Rotated audit logs to keep; 0 is all."),
];
