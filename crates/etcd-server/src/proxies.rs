//! The process of `etcd gateway start` and `etcd grpc-proxy start`.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use etcd_config::{LogFormat, LogLevel, LogOutput, Logging};
use etcd_proxy::config::{Command, Usage};
use etcd_proxy::grpc::GrpcProxy;
use etcd_proxy::tcp::TcpProxy;
use tokio::signal::unix::{SignalKind, signal};

use crate::{limits, process, systemd};

type Failure = Box<dyn std::error::Error>;

/// Runs the gateway or the gRPC proxy until a signal stops it. Returns `None` if the arguments of
/// this process name neither.
pub fn run_proxy() -> Option<ExitCode> {
    // Standard output and standard error may be closed.
    Some(match Command::from_args(std::env::args_os().skip(1))?.map(run) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            let _ = writeln!(std::io::stderr(), "{error}");
            ExitCode::FAILURE
        }
        Err(Usage { help, error: Some(error), .. }) => {
            let _ = write!(std::io::stderr(), "Error: {error}\n{help}");
            ExitCode::FAILURE
        }
        Err(Usage { help, .. }) => {
            let _ = write!(std::io::stdout(), "{help}");
            ExitCode::SUCCESS
        }
    })
}

fn run(command: Command) -> Result<(), Failure> {
    process::ignore_unused_signals();
    let _log = etcd_logging::init_non_blocking(&Logging {
        log_level: match &command {
            Command::GrpcProxy(flags) if flags.debug => LogLevel::Debug,
            _ => LogLevel::Info,
        },
        logger: "zap".to_owned(),
        log_outputs: vec![LogOutput::Stderr],
        log_format: LogFormat::Json,
        enable_log_rotation: false,
        log_rotation_config_json: String::new(),
        warning_unary_request_duration: Duration::ZERO,
    })?;
    limits::raise_open_files();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(serve(command));
    runtime.shutdown_background();
    result
}

async fn serve(command: Command) -> Result<(), Failure> {
    let connections = limits::max_connections()?.clients;
    match command {
        Command::Gateway(flags) => {
            // Each client takes a second file descriptor, for its member.
            let gateway = TcpProxy::bind(&flags, connections.div_ceil(2)).await?;
            // On a worker thread, accepting a connection wakes no second thread.
            tokio::spawn(gateway.serve(announce_ready()?)).await?;
        }
        Command::GrpcProxy(flags) => {
            let profiles = flags.enable_pprof.then(etcd_gateway::profile_routes);
            let proxy = GrpcProxy::bind(&flags, connections).await?;
            proxy.serve(profiles.unwrap_or_default(), announce_ready()?).await;
        }
    }
    Ok(())
}

/// Notifies systemd, and returns a future that completes when the process is told to stop.
fn announce_ready() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    systemd::notify_ready();
    Ok(async move {
        let signal = tokio::select! {
            _ = terminate.recv() => "terminated",
            _ = interrupt.recv() => "interrupt",
        };
        tracing::info!(signal, "received signal; shutting down");
    })
}
