//! Section Logging: the log level, format and outputs.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::time::Duration;

use etcd_input::quote;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Deserializer, Serialize};

use crate::field;
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::sections::rotation::LogRotation;

/// The slow-request threshold if `--warning-unary-request-duration` is 0.
pub(crate) const DEFAULT_SLOW_REQUEST: Duration = Duration::from_millis(300);

/// The log level, format and outputs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Logging {
    /// Always `zap`.
    pub logger: String,
    /// The log destinations; never empty.
    #[serde(deserialize_with = "outputs")]
    pub log_outputs: Vec<LogOutput>,
    /// The minimum level that is logged.
    pub log_level: LogLevel,
    /// The encoding of log lines.
    pub log_format: LogFormat,
    /// Whether the one file output is rotated.
    pub enable_log_rotation: bool,
    /// The rotation's settings as given; see [`Logging::rotation`].
    pub log_rotation_config_json: String,
    /// A unary request that takes longer is logged.
    #[serde(with = "field::nanos")]
    pub warning_unary_request_duration: Duration,
}

/// A log destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// systemd's journal.
    #[serde(rename = "systemd/journal")]
    Journal,
    /// A file, which lines are appended to.
    File(PathBuf),
}

/// The minimum level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "String")]
pub enum LogLevel {
    /// Details for debugging.
    Debug,
    /// Events of normal operation.
    Info,
    /// Unexpected conditions.
    Warn,
    /// Errors that need an operator's attention.
    Error,
    /// Errors on which zap panics in development mode.
    Dpanic,
    /// Errors that cause a panic.
    Panic,
    /// Errors after which the process exits.
    Fatal,
}

/// The encoding of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// One JSON object per line.
    #[serde(alias = "")]
    Json,
    /// Tab-separated text.
    Console,
}

impl Logging {
    /// Parses the rotation settings; `None` if rotation is disabled.
    ///
    /// The error starts with etcd's message; it cannot occur in a loaded configuration.
    pub fn rotation(&self) -> Result<Option<LogRotation>, String> {
        if !self.enable_log_rotation {
            return Ok(None);
        }
        LogRotation::parse(&self.log_rotation_config_json).map(Some)
    }
}

impl LogOutput {
    pub(crate) fn parse(text: &str) -> LogOutput {
        match text {
            "stdout" => LogOutput::Stdout,
            "default" | "stderr" => LogOutput::Stderr,
            "systemd/journal" => LogOutput::Journal,
            path => LogOutput::File(file_url_path(path).unwrap_or_else(|| PathBuf::from(path))),
        }
    }
}

/// The path of a URL `file:///PATH`, `file://localhost/PATH` or `file:/PATH`.
fn file_url_path(text: &str) -> Option<PathBuf> {
    let (_, rest) =
        text.split_once(':').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file"))?;
    let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//")).unwrap_or(rest);
    let is_plain = path.starts_with('/') && !path.contains(['?', '#']);
    is_plain.then(|| OsString::from_vec(percent_decode_str(path).collect()).into())
}

impl TryFrom<String> for LogLevel {
    type Error = String;

    fn try_from(text: String) -> Result<LogLevel, String> {
        // Levels are case-insensitive, and an empty string means the default.
        Ok(match text.to_ascii_lowercase().as_str() {
            "debug" => LogLevel::Debug,
            "info" | "" => LogLevel::Info,
            "warn" | "warning" => LogLevel::Warn,
            "error" => LogLevel::Error,
            "dpanic" => LogLevel::Dpanic,
            "panic" => LogLevel::Panic,
            "fatal" => LogLevel::Fatal,
            _ => return Err(format!("unrecognized level: {}", quote(text))),
        })
    }
}

/// Deserializes the outputs. An empty list means standard error.
fn outputs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<LogOutput>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    if texts.is_empty() {
        return Ok(vec![LogOutput::Stderr]);
    }
    Ok(texts.iter().map(|text| LogOutput::parse(text)).collect())
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new("logger", Kind::Text, "zap", "The logger; only 'zap' is supported."),
    Flag::new(
        "log-outputs",
        Kind::Set,
        "default",
        "Log outputs: 'stderr', 'stdout', 'systemd/journal' or files, separated by commas.",
    ),
    Flag::new("log-level", Kind::Text, "info", "debug, info, warn, error, panic or fatal."),
    Flag::new("log-format", Kind::Text, "json", "Log format: 'json' or 'console'."),
    Flag::new("enable-log-rotation", Kind::Bool, "false", "Rotate the file in --log-outputs."),
    Flag::new(
        "log-rotation-config-json",
        Kind::Text,
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        "How to rotate: megabytes, days, number of old files, their names and compression.",
    ),
    Flag::new(
        "warning-unary-request-duration",
        Kind::Duration,
        "300ms",
        "Log requests that take longer.",
    ),
];
