//! `cluster-status`, `cluster-kill`, `cluster-restart` and `cluster-down`.

use anyhow::{Context, Result, bail};

use super::state_file::Cluster;
use super::{process, readiness, report};
use crate::checkout::Checkout;

/// Shows the members; fails when none of them runs.
pub(crate) fn status(checkout: &Checkout) -> Result<()> {
    let cluster = Cluster::read(&checkout.cluster())?;
    say!("{}", super::block_on(async { Ok(report::table(&cluster).await) })?);
    if !cluster.members.iter().any(process::is_running) {
        bail!("no member runs; `cargo xtask cluster-up` restarts this cluster");
    }
    Ok(())
}

/// Kills a member with SIGKILL, to simulate a crash.
pub(crate) fn kill(checkout: &Checkout, member: &str) -> Result<()> {
    let directory = checkout.cluster();
    let mut cluster = Cluster::read(&directory)?;
    let position = cluster.position(member)?;
    let member = &mut cluster.members[position];
    if !process::is_running(member) {
        bail!("{} does not run", member.name);
    }
    // Saves the state first, so that a foreground `cluster-up` knows that the exit is intended.
    let mut victim = member.clone();
    member.process = None;
    cluster.save(&directory)?;
    process::kill(&mut victim)?;
    say!(
        "{} is killed; `cargo xtask cluster-restart {}` starts it again",
        victim.name,
        position + 1
    );
    Ok(())
}

/// Starts a member and waits until it serves. A running member is stopped gracefully first.
pub(crate) fn restart(checkout: &Checkout, member: &str) -> Result<()> {
    let directory = checkout.cluster();
    let mut cluster = Cluster::read(&directory)?;
    let position = cluster.position(member)?;
    process::stop(&mut cluster.members[position..=position])?;
    process::check_ports(&cluster.members[position])?;
    let program = cluster.program.clone();
    let member = &mut cluster.members[position];
    process::start(&program, member).with_context(|| format!("starting {} again", member.name))?;
    cluster.save(&directory)?;
    super::block_on(async {
        readiness::until_serving(&cluster.members[position..=position]).await?;
        say!("{}", report::table(&cluster).await);
        Ok(())
    })
}

/// Stops all members gracefully.
pub(crate) fn down(checkout: &Checkout) -> Result<()> {
    let directory = checkout.cluster();
    let mut cluster = Cluster::read(&directory)?;
    let running = cluster.members.iter().filter(|member| process::is_running(member)).count();
    process::stop(&mut cluster.members)?;
    cluster.save(&directory)?;
    match running {
        0 => say!("No member was running."),
        1 => say!("1 member is stopped; its data stays."),
        count => say!("{count} members are stopped; their data stays."),
    }
    Ok(())
}
