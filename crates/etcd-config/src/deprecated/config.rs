//! The released configuration, which cannot grow: etcd's flags in one type, and the others in a second.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    Action, Audit, Auth, Backup, Clustering, Discovery, Error, Logging, Member, Monitoring, Role,
    Security, ServerConfig, Tracing, Tuning, UnsafeFlags, Warning, field,
};

/// The flags that etcd has too. New programs use [`ServerConfig`].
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

/// The flags that etcd does not have. New programs use [`ServerConfig`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ResourceLimits {
    /// The member's role. It is no limit, but etcd lacks these flags too.
    #[serde(flatten)]
    pub role: Role,
    /// The resident memory in bytes; zero for what the container or the machine allows.
    pub memory_limit: u64,
    /// Connections of clients; zero for as many as the memory allows.
    pub max_client_connections: u64,
    /// The continuous backup.
    #[serde(flatten)]
    pub backup: Backup,
    /// Watchers; zero for as many as the memory allows.
    pub max_watchers: u64,
    /// Requests a second of each user; zero for no limit.
    pub max_user_requests_per_second: u64,
    /// Bytes a second of each user; zero for no limit.
    pub max_user_bytes_per_second: u64,
    /// How long a client may leave a response unread; zero for ever.
    #[serde(with = "field::nanos")]
    pub stalled_client_timeout: Duration,
    /// The path of a [`LimitsFile`](crate::LimitsFile).
    #[serde(deserialize_with = "field::optional_path")]
    pub limits_file: Option<PathBuf>,
    /// Authors and the audit log, whose flags etcd lacks too.
    #[serde(flatten)]
    pub audit: Audit,
}

/// Like [`Action`], with a [`Config`].
#[derive(Debug)]
pub enum Loaded {
    /// Start a member.
    Run {
        /// The member's configuration.
        config: Box<Config>,
        /// The warnings to log once logging is set up.
        warnings: Vec<Warning>,
    },
    /// Print this help text.
    Help(String),
    /// Print the version.
    Version,
}

impl Config {
    /// Like [`ServerConfig::load`], but drops the flags that etcd does not have, with a warning.
    ///
    /// # Errors
    /// As [`ServerConfig::load`].
    #[deprecated(note = "use `ServerConfig::load`, which keeps all flags")]
    pub fn load(
        args: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        default_route: impl FnOnce() -> Option<IpAddr>,
    ) -> Result<Loaded, Error> {
        let mut action = ServerConfig::load(args, environment, default_route)?;
        if let Action::Run { config, warnings } = &mut action {
            warnings.extend(warn_of_dropping(config));
        }
        Ok(split_action(action).0)
    }

    /// Like [`ServerConfig::load`], with the result in two parts.
    ///
    /// # Errors
    /// As [`ServerConfig::load`].
    #[deprecated(note = "use `ServerConfig::load`")]
    pub fn load_with_limits(
        args: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        default_route: impl FnOnce() -> Option<IpAddr>,
    ) -> Result<(Loaded, ResourceLimits), Error> {
        ServerConfig::load(args, environment, default_route).map(split_action)
    }

    /// As [`ServerConfig::fields`].
    pub fn fields(&self) -> serde_json::Map<String, serde_json::Value> {
        ServerConfig::from((self.clone(), ResourceLimits::default())).fields()
    }
}

fn warn_of_dropping(config: &ServerConfig) -> Option<Warning> {
    let (given, defaults) = (config.own_fields(), ServerConfig::default().own_fields());
    let dropped = given.keys().filter(|flag| given[*flag] != defaults[*flag]);
    let dropped: BTreeSet<_> = dropped.map(|flag| format!("--{flag}")).collect();
    let message = "Config::load drops the flags that etcd does not have; use ServerConfig::load";
    (!dropped.is_empty())
        .then(|| Warning::warn(message).with("flags", Vec::from_iter(dropped).join(" ")))
}

impl Default for Config {
    fn default() -> Config {
        split(ServerConfig::default()).0
    }
}

impl Default for ResourceLimits {
    fn default() -> ResourceLimits {
        split(ServerConfig::default()).1
    }
}

impl From<(Config, ResourceLimits)> for ServerConfig {
    fn from((config, more): (Config, ResourceLimits)) -> ServerConfig {
        // Limits that `ResourceLimits` lacks keep their defaults.
        let mut limits = ServerConfig::default().limits;
        limits.memory_limit = more.memory_limit;
        limits.max_client_connections = more.max_client_connections;
        limits.max_watchers = more.max_watchers;
        limits.max_user_requests_per_second = more.max_user_requests_per_second;
        limits.max_user_bytes_per_second = more.max_user_bytes_per_second;
        limits.stalled_client_timeout = more.stalled_client_timeout;
        limits.limits_file = more.limits_file;
        ServerConfig {
            member: config.member,
            clustering: config.clustering,
            discovery: config.discovery,
            security: config.security,
            auth: config.auth,
            monitoring: config.monitoring,
            logging: config.logging,
            tracing: config.tracing,
            tuning: config.tuning,
            unsafe_flags: config.hazards,
            audit: more.audit,
            backup: more.backup,
            role: more.role,
            limits,
        }
    }
}

fn split_action(action: Action) -> (Loaded, ResourceLimits) {
    match action {
        Action::Run { config, warnings } => {
            let (config, limits) = split(*config);
            (Loaded::Run { config: Box::new(config), warnings }, limits)
        }
        Action::Help(text) => (Loaded::Help(text), ResourceLimits::default()),
        Action::Dev { .. } => (Loaded::Help(crate::help::text()), ResourceLimits::default()),
        Action::Version => (Loaded::Version, ResourceLimits::default()),
    }
}

fn split(all: ServerConfig) -> (Config, ResourceLimits) {
    let config = Config {
        member: all.member,
        clustering: all.clustering,
        discovery: all.discovery,
        security: all.security,
        auth: all.auth,
        monitoring: all.monitoring,
        logging: all.logging,
        tracing: all.tracing,
        tuning: all.tuning,
        hazards: all.unsafe_flags,
    };
    let limits = ResourceLimits {
        audit: all.audit,
        backup: all.backup,
        role: all.role,
        memory_limit: all.limits.memory_limit,
        max_client_connections: all.limits.max_client_connections,
        max_watchers: all.limits.max_watchers,
        max_user_requests_per_second: all.limits.max_user_requests_per_second,
        max_user_bytes_per_second: all.limits.max_user_bytes_per_second,
        stalled_client_timeout: all.limits.stalled_client_timeout,
        limits_file: all.limits.limits_file,
    };
    (config, limits)
}

#[cfg(test)]
#[expect(deprecated, reason = "programs that use it go on working")]
mod tests {
    use super::*;

    #[test]
    fn the_old_way_warns_of_what_it_drops_or_keeps_all() {
        let args = ["--name=a", "--memory-limit=1GiB", "--backup-url=/b", "--read-replica"];
        let args = || args.map(OsString::from);
        let Ok(Loaded::Run { warnings, .. }) = Config::load(args(), [], || None) else { panic!() };
        let fields = &warnings.last().expect("a warning").fields;
        assert_eq!(fields, &[("flags", "--backup-url --memory-limit --read-replica".to_owned())]);

        let loaded = Config::load_with_limits(args(), [], || None);
        let Ok((Loaded::Run { config, .. }, limits)) = loaded else { panic!() };
        assert_eq!(
            ServerConfig::from((*config, limits)),
            ServerConfig::from_flags(args()).unwrap()
        );
    }
}
