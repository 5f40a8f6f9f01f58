//! The command `pod`, which runs the server in a pod of the Helm chart. It makes the cluster's members follow the
//! size of the StatefulSets, and delays a deleted pod's end until the cluster can do without it.
//!
//! It keeps no state: each step follows from the StatefulSets, the members and the volume.

mod names;
mod kubernetes;
mod peers;
mod progress;
mod server;
mod volume;
mod placeholder;
mod context;
mod surplus;
mod joining;
mod leaving;

use std::future::pending;
use std::os::unix::process::ExitStatusExt as _;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use tokio::time::sleep;

use self::context::Context;
use self::joining::Start;
use self::peers::Health;
use self::progress::{INTERVAL, Progress};
use self::server::Server;
use self::surplus::Surplus;
use super::Command;
use crate::Result;
use crate::terminal::interruption;

/// The pauses between two checks of a member that is not ready, and of one that has nothing to do.
const UNREADY_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) const POD: Command = Command {
    name: "pod",
    synopsis: "pod [flags] -- <server> [arguments]",
    about: "Runs the server in a pod of the Helm chart",
    is_hidden: true,
    action: run!(pod),
    flags: &[
        Flag::new("statefulset", Kind::Text, "", "the name of the voters' StatefulSet"),
        Flag::new("domain", Kind::Text, "", "the DNS domain of its pods"),
        Flag::new("replica-domain", Kind::Text, "", "the DNS domain of the read replicas' pods"),
        Flag::new("password-file", Kind::Text, "", "the user's password, read at each login"),
    ],
    ..Command::EMPTY
};

/// Why the server has ended, or must end.
enum End {
    Exited(ExitStatus),
    /// The cluster does not list this member.
    Removed,
    /// The kubelet stops the container.
    Terminated,
}

async fn pod(args: &ParsedArgs) -> Result {
    let interruption = interruption()?;
    let context = Context::read(args).await?;
    let mut terminated = pin!(async {
        tokio::select! {
            () = interruption => {}
            () = deleted_before_start(&context) => {}
        }
    });
    let mut start = Start::from_volume(&context)?;
    loop {
        let current = match start.take() {
            Some(start) => start,
            None => tokio::select! {
                start = joining::found_or_join(&context) => start?,
                () = &mut terminated => return Ok(()),
            },
        };
        let mut server = Server::start(&context.command, &current.variables())?;
        let mut has_served = false;
        let end = tokio::select! {
            status = server.exited() => End::Exited(status?),
            () = look_after(&context, &mut has_served) => End::Removed,
            () = &mut terminated => End::Terminated,
        };
        match end {
            End::Terminated => {
                leaving::wait_for_turn(&context, &mut server).await?;
                return server.stop().await;
            }
            End::Removed => server.stop().await?,
            // The kubelet reports a crash, and starts the container again.
            End::Exited(status) if has_served || status.code().is_none() => {
                return exit_like(status);
            }
            End::Exited(_) if joining::is_removed(&context).await => {}
            End::Exited(status) => match Start::with_current_members(&context).await {
                // The server refuses to join with another list than the cluster's.
                Some(next) if next != current && !status.success() => {
                    start = Some(next);
                    continue;
                }
                _ => return exit_like(status),
            },
        }
        context.volume.set_aside()?;
    }
}

/// Removes surplus members while this one is ready. Completes if it turns out that this one was removed.
async fn look_after(context: &Context, has_served: &mut bool) {
    let (mut surplus, mut progress) = (Surplus::default(), Progress::default());
    loop {
        if context.peers.health(context.own).await != Health::Ready {
            if joining::is_removed(context).await {
                return;
            }
            sleep(UNREADY_INTERVAL).await;
            continue;
        }
        *has_served = true;
        if let Err(failure) = context.volume.mark_founding(false) {
            progress.report(failure.message);
        }
        if !context.own.is_replica
            && let Some(members) = context.peers.members(context.own).await
        {
            surplus.remove(context, &members).await;
        }
        sleep(if surplus.is_empty() { IDLE_INTERVAL } else { INTERVAL }).await;
    }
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
        sleep(IDLE_INTERVAL).await;
    }
}

/// The exit status is the server's, or the one that a shell gives for its signal.
fn exit_like(status: ExitStatus) -> Result {
    match status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1) {
        0 => Ok(()),
        code => Err(Failure::silent(u8::try_from(code).unwrap_or(1))),
    }
}
