//! Installs the subscriber of the process, with its outputs and its filter.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use etcd_config::{LogFormat, LogLevel, LogOutput, LogRotation, Logging};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt};

use crate::FATAL;
use crate::format::{Formatter, Zap};
use crate::rotation::{RotatingFile, append_to};

/// Sets up logging to the configured outputs.
///
/// # Errors
/// An output file cannot be opened, or logging is set up already.
pub fn init(logging: &Logging) -> io::Result<()> {
    let format = match logging.log_format {
        LogFormat::Json => Zap::Json,
        LogFormat::Console => Zap::Console,
    };
    let rotation = logging.rotation().map_err(io::Error::other)?;
    let mut layers = Vec::new();
    for output in &logging.log_outputs {
        let writer = writer(output, rotation.as_ref())?;
        layers.push(fmt::layer().event_format(Formatter::new(format)).with_writer(writer).boxed());
    }
    install(layers, logging.log_level)
}

/// Sets up logging to standard error, as JSON, for errors in the configuration.
///
/// # Errors
/// Logging is set up already.
pub fn init_stderr() -> io::Result<()> {
    let layer =
        fmt::layer().event_format(Formatter::new(Zap::Json)).with_writer(io::stderr).boxed();
    install(vec![layer], LogLevel::Info)
}

fn install(layers: Vec<BoxedLayer>, level: LogLevel) -> io::Result<()> {
    let subscriber = tracing_subscriber::registry().with(layers.with_filter(filter(level)));
    subscriber.try_init().map_err(io::Error::other)
}

type BoxedLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Events of this project at the configured level. Libraries log only errors, unless the level is `debug`.
fn filter(level: LogLevel) -> Targets {
    let own = match level {
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error | LogLevel::Dpanic | LogLevel::Panic | LogLevel::Fatal => {
            LevelFilter::ERROR
        }
    };
    let libraries = match level {
        LogLevel::Debug => LevelFilter::INFO,
        _ => LevelFilter::ERROR,
    };
    // openraft also returns its errors, and they are logged where they are handled.
    let raft = match level {
        LogLevel::Debug => LevelFilter::INFO,
        _ => LevelFilter::OFF,
    };
    Targets::new()
        .with_default(libraries)
        .with_target("openraft", raft)
        .with_target("etcd", own)
        .with_target(FATAL, LevelFilter::ERROR)
}

fn writer(output: &LogOutput, rotation: Option<&LogRotation>) -> io::Result<BoxMakeWriter> {
    Ok(match (output, rotation) {
        (LogOutput::Stdout, _) => BoxMakeWriter::new(io::stdout),
        (LogOutput::File(path), Some(rotation)) => {
            let file = RotatingFile::open(path, rotation);
            BoxMakeWriter::new(Mutex::new(file.map_err(|error| with_path(path, &error))?))
        }
        (LogOutput::File(path), None) => {
            BoxMakeWriter::new(Arc::new(append_to(path).map_err(|error| with_path(path, &error))?))
        }
        // systemd sends what a service writes to stderr to its journal.
        (LogOutput::Stderr | LogOutput::Journal, _) => BoxMakeWriter::new(io::stderr),
    })
}

/// Adds the path to an error.
fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
