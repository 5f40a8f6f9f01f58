//! Starts the server, watches it, and stops it.

use std::future::pending;
use std::os::unix::process::ExitStatusExt as _;
use std::pin::{Pin, pin};
use std::process::ExitStatus;
use std::time::Duration;

use etcd_cli::{Failure, ParsedArgs};
use etcd_client_core::config::Config;
use etcd_client_core::log::log;
use futures_util::future::select;
use tokio::time::sleep;

use crate::authentication::PrivatePort;
use crate::context::Context;
use crate::progress::Progress;
use crate::rules::start::Start;
use crate::server::Server;
use crate::serving::Misplaced;
use crate::{Result, joining, kubernetes, leaving, serving, updating};

/// The pause before this pod is read again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Why the server has ended, or must end.
enum End {
    Exited(ExitStatus),
    Misplaced(Misplaced),
    /// It has run with a private port, and authentication is on now.
    Protected,
    /// The kubelet stops the container.
    Terminated,
}

/// Runs the server until it ends, or until `interruption` and the cluster let it end.
///
/// # Errors
/// The flags and variables are not those of the chart, or the server fails.
pub async fn run(
    args: &ParsedArgs,
    config: Config,
    interruption: impl Future<Output = ()>,
) -> Result {
    let context = Context::read(args, config)?;
    let terminated = pin!(async {
        tokio::select! {
            () = interruption => {}
            () = deleted_before_start(&context) => {}
        }
    });
    tokio::select! {
        outcome = supervise(&context, terminated) => outcome,
        never = updating::evict_outdated(&context) => match never {},
    }
}

async fn supervise(
    context: &Context,
    mut terminated: Pin<&mut impl Future<Output = ()>>,
) -> Result {
    let (mut next, mut is_protected) = (None, false);
    loop {
        let (start, private) = tokio::select! {
            prepared = prepare(context, next.take(), is_protected) => prepared?,
            () = &mut terminated => {
                log("info", "stopping: no member runs", &[]);
                return Ok(());
            }
        };
        let mut variables = start.variables();
        variables.extend(private.iter().flat_map(PrivatePort::variables));
        let mut server = Server::start(&context.command, &variables)?;
        let mut has_served = false;
        let work = async {
            let Some(port) = &private else {
                return End::Misplaced(serving::look_after(context, &mut has_served).await);
            };
            port.enable(context).await;
            End::Protected
        };
        let end = tokio::select! {
            status = server.exited() => End::Exited(status?),
            end = work => end,
            () = &mut terminated => End::Terminated,
        };
        is_protected = matches!(end, End::Protected);
        let misplaced = match end {
            End::Terminated => {
                let reason = leaving::wait_for_turn(context, &mut server).await?;
                log("info", &format!("stopping: {reason}"), &[]);
                return server.stop().await;
            }
            End::Protected => {
                log("info", "authentication is on; restarting the member for its clients", &[]);
                server.stop().await?;
                next = Some(start);
                continue;
            }
            End::Misplaced(misplaced) => misplaced,
            // The kubelet reports a crash, and starts the container again.
            End::Exited(status) if has_served || status.code().is_none() => {
                return exit_like(status);
            }
            End::Exited(_) if joining::is_removed(context).await => Misplaced::Removed,
            End::Exited(status) => {
                // The server refuses to join with another list than the cluster's.
                next = joining::with_current_members(context).await.filter(|it| *it != start);
                if next.is_none() || status.success() {
                    select(pin!(updating::linger(context)), terminated).await;
                    return exit_like(status);
                }
                continue;
            }
        };
        server.stop().await?;
        match misplaced {
            Misplaced::Removed => context.volume.set_aside_as_removed()?,
            Misplaced::Copied(url) => context.volume.record_peer_url(&url)?,
        }
    }
}

/// Waits until the server can start, unless `start` says how. `is_protected` says that authentication was just enabled.
async fn prepare(
    context: &Context,
    start: Option<Start>,
    is_protected: bool,
) -> Result<(Start, Option<PrivatePort>)> {
    let start = match start {
        Some(start) => start,
        None => joining::wait_for_start(context).await?,
    };
    let private = if is_protected { None } else { PrivatePort::if_needed(context, &start).await? };
    Ok((start, private))
}

/// Completes if the pod was deleted already. The kubelet sends one signal, and the first process of a container loses
/// it if it has no handler yet.
async fn deleted_before_start(context: &Context) {
    let mut progress = Progress::default();
    loop {
        match kubernetes::grace_period(&context.names.name(context.own)).await {
            Ok(Some(_)) => return,
            Ok(None) => return pending().await,
            Err(error) => progress.report(format!("cannot read this pod: {error}")),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The exit status is the server's, or the one that a shell gives for its signal.
fn exit_like(status: ExitStatus) -> Result {
    log("warn", &format!("stopping: the server has ended with {status}"), &[]);
    match status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1) {
        0 => Ok(()),
        code => Err(Failure::silent(u8::try_from(code).unwrap_or(1))),
    }
}
