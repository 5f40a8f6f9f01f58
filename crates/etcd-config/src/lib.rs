//! Loads flags, `ETCD_*` variables and configuration files into one validated [`ServerConfig`].
//!
//! [`ServerConfig::load`] takes the command line arguments and the environment, reads the configuration
//! file if they name one, and returns an [`Action`]: a [`ServerConfig`] with its [`Warning`]s, the help
//! text, or a request for the version. An [`Error`] has a [`Diagnostic`] for every problem found,
//! each with its [`Location`] and advice. One flag table drives all sources, the error locations,
//! the help and the warnings.
//!
//! Names, types, defaults, rules of precedence and messages are those of etcd 3.7. One thing is
//! added: the configuration file may also have lines `ETCD_NAME="value"`.
//!
//! Never in this crate: opening files other than the configuration file, sockets, member ids,
//! logging (warnings are returned as values), printing, and storing a configuration.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod number;
pub mod duration;
mod byte_size;
mod diagnostic;
mod error;
mod url;
mod warning;
mod field;
mod feature_gates;
mod flag;
mod sections;
mod flag_table;
mod without_effect;
mod origin;
mod file;
mod limits_file;
mod settings;
mod checks;
mod config;
mod help;
mod sources;
mod load;
mod recheck;

pub use crate::config::ServerConfig;
pub use crate::diagnostic::{Diagnostic, Location, Position};
pub use crate::error::Error;
pub use crate::feature_gates::FeatureGates;
pub use crate::file::env_file::variables_of_environment_file;
#[doc(hidden)]
pub use crate::file::yaml_parser::parse_yaml;
pub use crate::limits_file::{LimitsFile, PrefixLimits, UserLimits};
pub use crate::load::Action;
pub use crate::sections::audit::Audit;
pub use crate::sections::auth::{Auth, AuthToken, JwtOptions};
pub use crate::sections::backup::Backup;
pub use crate::sections::clustering::{
    AutoCompaction, AutoCompactionMode, Clustering, InitialClusterState, V2Deprecation,
};
pub use crate::sections::discovery::{Discovery, DiscoveryFallback, Secret};
pub use crate::sections::limits::Limits;
pub use crate::sections::logging::{LogFormat, LogLevel, LogOutput, Logging};
pub use crate::sections::member::Member;
pub use crate::sections::monitoring::Monitoring;
pub use crate::sections::role::Role;
pub use crate::sections::rotation::LogRotation;
pub use crate::sections::security::{Security, TlsVersion};
pub use crate::sections::tls::TlsSettings;
pub use crate::sections::tracing::Tracing;
pub use crate::sections::tuning::Tuning;
pub use crate::sections::unsafe_flags::UnsafeFlags;
pub use crate::sources::command_line::without_passwords;
pub use crate::url::{Address, Scheme, Url};
pub use crate::warning::{Warning, WarningLevel};
