//! Installs the subscriber of the process, with its outputs and its filter.

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};

use etcd_config::{LogFormat, LogLevel, LogOutput, LogRotation, Logging};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt};

use crate::FATAL;
use crate::flush_guard::FlushGuard;
use crate::format::{Formatter, Zap};
use crate::queue::Queue;
use crate::rotation::{RotatingFile, append_to};

/// Sets up logging to the configured outputs. A thread that logs waits until its line is written.
///
/// # Errors
/// An output file cannot be opened, or logging is set up already.
pub fn init(logging: &Logging) -> io::Result<()> {
    let rotation = logging.rotation().map_err(io::Error::other)?;
    let mut layers = Vec::new();
    for output in &logging.log_outputs {
        let writer = Mutex::new(open(output, rotation.as_ref())?);
        layers.push(layer(encoding(logging), BoxMakeWriter::new(writer)));
    }
    install(layers, logging.log_level)
}

/// Like [`init`], but each output gets a bounded queue and a thread, so that one that stalls holds up
/// nothing. The messages of panics go through the queue of standard error.
///
/// # Errors
/// As [`init`], or a thread cannot be started.
pub fn init_non_blocking(logging: &Logging) -> io::Result<FlushGuard> {
    let rotation = logging.rotation().map_err(io::Error::other)?;
    let encoding = encoding(logging);
    let stderr = Queue::start(Box::new(io::stderr()), encoding)?;
    let mut queues = Vec::new();
    for output in &logging.log_outputs {
        queues.push(match output {
            LogOutput::Stderr | LogOutput::Journal => Arc::clone(&stderr),
            _ => Queue::start(open(output, rotation.as_ref())?, encoding)?,
        });
    }
    let layers = queues.iter().map(|queue| layer(encoding, BoxMakeWriter::new(Arc::clone(queue))));
    install(layers.collect(), logging.log_level)?;
    Ok(FlushGuard::new(stderr, queues))
}

/// Sets up logging to standard error, as JSON, for errors in the configuration.
///
/// # Errors
/// Logging is set up already.
pub fn init_stderr() -> io::Result<()> {
    install(vec![layer(Zap::Json, BoxMakeWriter::new(io::stderr))], LogLevel::Info)
}

fn encoding(logging: &Logging) -> Zap {
    match logging.log_format {
        LogFormat::Json => Zap::Json,
        LogFormat::Console => Zap::Console,
    }
}

fn layer(encoding: Zap, writer: BoxMakeWriter) -> BoxedLayer {
    fmt::layer().event_format(Formatter::new(encoding)).with_writer(writer).boxed()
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

fn open(output: &LogOutput, rotation: Option<&LogRotation>) -> io::Result<Box<dyn Write + Send>> {
    Ok(match (output, rotation) {
        (LogOutput::Stdout, _) => Box::new(io::stdout()),
        (LogOutput::File(path), Some(rotation)) => {
            Box::new(RotatingFile::open(path, rotation).map_err(|error| with_path(path, &error))?)
        }
        (LogOutput::File(path), None) => {
            Box::new(append_to(path).map_err(|error| with_path(path, &error))?)
        }
        // systemd sends what a service writes to stderr to its journal.
        (LogOutput::Stderr | LogOutput::Journal, _) => Box::new(io::stderr()),
    })
}

/// Adds the path to an error.
fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
