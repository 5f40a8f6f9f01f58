//! The process: loads the configuration, runs a member, and returns the exit status.

use std::io::Write;
use std::net::{IpAddr, UdpSocket};
use std::process::ExitCode;
use std::sync::Arc;

use etcd_audit::AuditLog;
use etcd_config::{Action, LogOutput, ServerConfig, Warning};
use futures_util::future::OptionFuture;
use rustix::fs::Mode;
use rustix::process::{Signal, getpid, umask};
use signal_hook::consts::{SIGALRM, SIGINT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::low_level::emulate_default_handler;
use tokio::signal::unix::{SignalKind, signal};

use crate::allocator_metrics::AllocatedBytes;
use crate::dev_directory::DevDirectory;
use crate::dev_owner::DevOwner;
use crate::server::background::Process;
use crate::server::runtime;
use crate::server::start::bind;
use crate::{Error, limits, start_log, systemd, version};
use etcd_logging::FATAL;

/// Makes the member send its clients away, and keep voting. `etcdctl pod` sends it before it removes a member, since a
/// removal fails the calls in flight. etcd crashes on this signal, so no script sends it.
const DRAIN: SignalKind = SignalKind::from_raw(Signal::STKFLT.as_raw());

/// Why the process exits.
enum Exit {
    /// The process has received this signal.
    Signal(i32),
    /// A fatal error, which was logged. The audit log may still have lines to write.
    Failure(Option<Arc<AuditLog>>),
    /// The member was removed from its cluster.
    Removal,
}

/// Runs a member with the arguments and the environment of this process until it stops.
///
/// It takes over the process: its signals, its umask, its limit of open files and its tracing subscriber.
pub fn run() -> ExitCode {
    run_process(None)
}

/// Like [`run`], and exports what `allocated_bytes` returns at each scrape as `etcd_memory_allocated_bytes`.
pub fn run_with_allocator(allocated_bytes: fn() -> Option<usize>) -> ExitCode {
    run_process(Some(allocated_bytes))
}

fn run_process(allocator: Option<AllocatedBytes>) -> ExitCode {
    ignore_unused_signals();
    let arguments = std::env::args_os().skip(1);
    match ServerConfig::load(arguments, std::env::vars_os(), default_route) {
        Ok(Action::Run { config, warnings }) => start(*config, warnings, allocator, None),
        Ok(Action::Dev { config, warnings }) => start_dev(*config, warnings, allocator),
        Ok(Action::Help(text)) => print(&text),
        Ok(_) => print(&version::text()),
        Err(error @ etcd_config::Error::Usage(_)) => {
            // Standard error may be closed.
            let _ = write!(std::io::stderr(), "{error}");
            ExitCode::from(error.exit_status())
        }
        Err(error) => {
            log_to_stderr();
            for diagnostic in error.diagnostics() {
                tracing::error!(target: FATAL, error = %diagnostic, "failed to verify flags");
            }
            ExitCode::from(error.exit_status())
        }
    }
}

/// Go programs ignore these signals, and scripts that rotate logs send them.
pub(crate) fn ignore_unused_signals() {
    for signal in [SIGUSR1, SIGUSR2, SIGALRM] {
        signal_hook::flag::register(signal, Arc::default()).expect("these signals can be handled");
    }
}

fn start_dev(
    mut config: ServerConfig,
    warnings: Vec<Warning>,
    allocator: Option<AllocatedBytes>,
) -> ExitCode {
    let parent = std::env::temp_dir();
    match DevDirectory::create(&parent) {
        Ok(directory) => {
            config.member.data_dir = directory.data_dir();
            start(config, warnings, allocator, Some(directory))
        }
        Err(error) => {
            log_to_stderr();
            tracing::error!(target: FATAL, %error, "cannot create a temporary directory: set TMPDIR");
            ExitCode::FAILURE
        }
    }
}

fn start(
    config: ServerConfig,
    warnings: Vec<Warning>,
    allocator: Option<AllocatedBytes>,
    dev: Option<DevDirectory>,
) -> ExitCode {
    let log = match etcd_logging::init_non_blocking(&config.logging) {
        Ok(log) => log,
        Err(error) => {
            log_to_stderr();
            tracing::error!(target: FATAL, %error, "cannot open a log output");
            return ExitCode::FAILURE;
        }
    };
    tracing::info!(
        build_version = version::BUILD_VERSION,
        etcd_version = etcd_bootstrap::ETCD_VERSION,
        "running etcd-server"
    );
    for warning in warnings {
        start_log::warning(&warning);
    }
    for output in &config.logging.log_outputs {
        if let LogOutput::File(path) = output {
            etcd_bootstrap::warn_if_not_private(path);
        }
    }
    if config.auth.auth_token == "simple" {
        tracing::warn!("simple token is not cryptographically signed");
    }
    limits::raise_open_files();
    let exit = match runtime::start() {
        Ok(runtime) => {
            let exit = runtime.block_on(serve(config, allocator, dev.as_ref()));
            runtime.shutdown_background();
            exit
        }
        Err(error) => fail(&error, None),
    };
    if let Exit::Failure(Some(audit)) = &exit {
        audit.flush();
    }
    // An exit by a signal runs no destructor.
    drop(dev);
    drop(log);
    match exit {
        Exit::Failure(_) => ExitCode::FAILURE,
        Exit::Removal => ExitCode::SUCCESS,
        Exit::Signal(signal) => exit_by_signal(signal),
    }
}

/// Runs the member until a signal, a fatal error, or its removal.
async fn serve(
    config: ServerConfig,
    allocator: Option<AllocatedBytes>,
    dev: Option<&DevDirectory>,
) -> Exit {
    let signals = [SignalKind::terminate(), SignalKind::interrupt(), DRAIN].map(signal);
    let [Ok(mut terminate), Ok(mut interrupt), Ok(mut drain)] = signals else {
        return fail(&Error::Configuration("cannot listen for signals".to_owned()), None);
    };
    let mut owner = dev.and_then(|_| DevOwner::new().ok());
    let mut received = async || {
        let signal = tokio::select! {
            Some(()) = OptionFuture::from(owner.as_mut().map(DevOwner::gone)) => SIGTERM,
            _ = terminate.recv() => SIGTERM,
            _ = interrupt.recv() => SIGINT,
        };
        let name = if signal == SIGTERM { "terminated" } else { "interrupt" };
        tracing::info!(signal = name, "received signal; shutting down");
        signal
    };
    let starting = async {
        let mut bound = bind(config).await?;
        if dev.is_some() {
            bound.advertise_bound_ports();
        }
        bound.allocator = allocator;
        bound.waits_for_lock = true;
        // RocksDB sets no permissions on its files. Unix sockets are bound by now, with the operator's umask.
        umask(Mode::RWXG | Mode::RWXO);
        bound.start(Process::Own, None).await
    };
    let server = tokio::select! {
        started = starting => match started {
            Ok(server) => server,
            Err(error) => return fail(&error, None),
        },
        signal = received() => return Exit::Signal(signal),
    };
    systemd::notify_ready();
    if let Some(url) = dev.and_then(|_| server.client_urls().into_iter().next()) {
        // Standard output may be closed.
        let _ = writeln!(std::io::stdout(), "{url}");
    }
    let stop_signal = async {
        tokio::select! {
            signal = received() => return signal,
            _ = drain.recv() => tracing::info!("received signal; sending clients to other members"),
        }
        server.drain().await;
        tokio::select! {
            signal = received() => signal,
            never = server.refuse_leadership() => match never {},
        }
    };
    tokio::select! {
        signal = stop_signal => {
            server.stop().await;
            Exit::Signal(signal)
        }
        error = server.failed() => fail(&error, server.audit.clone()),
        () = server.removed() => {
            server.stop().await;
            Exit::Removal
        }
    }
}

fn fail(error: &Error, audit: Option<Arc<AuditLog>>) -> Exit {
    tracing::error!(target: FATAL, %error, "{}", fatal_message(error));
    Exit::Failure(audit)
}

/// Returns the log message for a fatal error. Programs that manage etcd match on some of these
/// messages.
fn fatal_message(error: &Error) -> String {
    let text = error.to_string();
    if matches!(error, Error::Discovery(_)) {
        "discovery failed".to_owned()
    } else if text.contains("address already in use") {
        "bind: address already in use".to_owned()
    } else {
        format!("the member cannot run: {text}")
    }
}

/// Ends the process by the default action of a signal, so that the parent process sees the signal as the
/// reason.
fn exit_by_signal(signal: i32) -> ExitCode {
    // Signals without a handler do not kill the init process of a container.
    if getpid().is_init() {
        return ExitCode::SUCCESS;
    }
    // This returns only if the signal cannot be raised. The exit status is then the one that shells use.
    let _ = emulate_default_handler(signal);
    ExitCode::from(128 + u8::try_from(signal).unwrap_or_default())
}

/// Logs to standard error, for errors before the configured outputs are open.
fn log_to_stderr() {
    // Fails if logging is set up already, which is fine as well.
    let _ = etcd_logging::init_stderr();
}

fn print(text: &str) -> ExitCode {
    match std::io::stdout().write_all(text.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// The address of this machine on its default route. Connecting a datagram socket sends no packet, but makes
/// the kernel choose a source address.
fn default_route() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("198.51.100.1:9").ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_unspecified()).then_some(address)
}
