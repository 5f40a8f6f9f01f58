//! `cluster-up`: builds the server and starts a cluster.

use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use super::plan::{self, UpOptions};
use super::state_file::Cluster;
use super::topology::{Security, Topology};
use super::{certificates, process, readiness, report};
use crate::cargo::Profile;
use crate::checkout::Checkout;
use crate::server_build;

/// How often the foreground command checks whether a member has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Builds the server, starts the members, and stays until Ctrl-C or until all have ended.
pub(crate) fn up(checkout: &Checkout, options: &UpOptions) -> Result<()> {
    let directory = checkout.cluster();
    let mut cluster = options.plan(&directory)?;
    let earlier = match options.fresh {
        // `--fresh` ignores an unreadable state file, which is deleted below.
        true => Cluster::find(&directory).unwrap_or_default(),
        false => Cluster::find(&directory)?,
    };
    earlier.iter().try_for_each(check_not_running)?;
    process::check_address_conflicts(&cluster.members)?;
    cluster.members.iter().try_for_each(process::check_ports)?;
    let earlier = match options.fresh {
        true => clear(&directory)?,
        false => earlier,
    };
    earlier.iter().try_for_each(|earlier| check_same_topology(earlier, &cluster.shape))?;
    cluster.program = match &options.server {
        Some(program) => resolve_program(program)?,
        None if options.release => server_build::with_tools(checkout, Profile::Release)?,
        None => {
            let server = server_build::with_tools(checkout, Profile::Dev)?;
            say!("This build is only lightly optimized. To measure speed, use `--release`.");
            server
        }
    };
    if let Topology::Local { security: Security::Tls, .. } = cluster.shape {
        let names: Vec<_> = cluster.members.iter().map(|member| member.name.as_str()).collect();
        let tls = plan::certificates_directory(&directory);
        certificates::provide(&tls, &[names, vec![plan::CLIENT]].concat())?;
    }
    if let Some(archive) = options.archive(&directory) {
        std::fs::create_dir_all(&archive).context("creating the directory of the backup")?;
        std::fs::write(plan::key_file(&archive), "none\n").context("writing its key file")?;
        say!("The members back up to {}", plan::archive_url(&archive));
    }
    if earlier.is_some() {
        say!("Reusing the data in {}", directory.display());
    }
    super::block_on(run(&directory, cluster, options))
}

/// Makes a path absolute. Leaves a bare name for the lookup in `PATH`.
fn resolve_program(program: &Path) -> Result<PathBuf> {
    match program.is_file() {
        // Members run in another directory.
        true => std::path::absolute(program).context("finding the working directory"),
        false => Ok(program.to_path_buf()),
    }
}

/// Deletes the earlier cluster's directory. Returns `None`, since no cluster is left.
fn clear(directory: &Path) -> Result<Option<Cluster>> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("deleting {}", directory.display()))
        }
        _ => Ok(None),
    }
}

fn check_same_topology(earlier: &Cluster, shape: &Topology) -> Result<()> {
    if earlier.shape != *shape {
        bail!(
            "there is the data of another cluster here: {}.\n\
             `cargo xtask cluster-up --fresh` with your options deletes it and starts an empty \
             cluster",
            earlier.shape
        );
    }
    Ok(())
}

fn check_not_running(cluster: &Cluster) -> Result<()> {
    let running = cluster.members.iter().filter(|member| process::is_running(member));
    let names: Vec<_> = running.map(|member| member.name.as_str()).collect();
    if !names.is_empty() {
        bail!(
            "a cluster is running already ({}).\n\
             `cargo xtask cluster-status` shows it, `cargo xtask cluster-down` stops it",
            names.join(", ")
        );
    }
    Ok(())
}

async fn run(directory: &Path, mut cluster: Cluster, options: &UpOptions) -> Result<()> {
    let started = match start(directory, &mut cluster) {
        Err(error) => Err(error),
        Ok(children) => tokio::select! {
            serving = readiness::until_serving(&cluster.members) => serving.map(|()| children),
            name = shutdown_signal() => Err(anyhow::anyhow!("{} before the members served", name?)),
        },
    };
    let children = match started {
        Ok(children) => children,
        Err(error) => {
            process::stop(&mut cluster.members)?;
            cluster.save(directory)?;
            return Err(error);
        }
    };
    say!("{}", report::table(&cluster).await);
    say!("Logs and data are in {}.", directory.display());
    match options.detach {
        true => say!("`cargo xtask cluster-down` stops the cluster. To use it, paste this line:"),
        false => say!("Ctrl-C stops the cluster. To use it, paste this line into another shell:"),
    }
    say!("\n{}", report::export_line(&cluster));
    if options.detach {
        return Ok(());
    }
    tokio::select! {
        result = supervise(directory, children) => result,
        name = shutdown_signal() => {
            say!("{}: stopping the members", name?);
            stop(directory)
        }
    }
}

fn start(directory: &Path, cluster: &mut Cluster) -> Result<Vec<Child>> {
    let members = cluster.members.iter_mut();
    let children = members.map(|member| process::start(&cluster.program, member)).collect();
    cluster.save(directory)?;
    children
}

/// Waits for SIGINT, SIGTERM or SIGHUP and returns its name.
async fn shutdown_signal() -> Result<&'static str> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(tokio::select! {
        _ = interrupt.recv() => "Ctrl-C",
        _ = terminate.recv() => "SIGTERM",
        _ = hangup.recv() => "SIGHUP",
    })
}

/// Stops the members as they are recorded now: other commands may have restarted some.
fn stop(directory: &Path) -> Result<()> {
    let mut cluster = Cluster::read(directory)?;
    process::stop(&mut cluster.members)?;
    cluster.save(directory)
}

/// Reports members that exit, until none is running.
async fn supervise(directory: &Path, mut children: Vec<Child>) -> Result<()> {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut ended = Vec::new();
        for child in &mut children {
            if let Some(status) = child.try_wait()? {
                ended.push((child.id(), status));
            }
        }
        children.retain(|child| ended.iter().all(|(process, _)| *process != child.id()));
        let cluster = Cluster::read(directory)?;
        for (process, status) in ended {
            // A member that an xtask command stopped has no recorded process ID.
            let found = cluster.members.iter().position(|m| m.process == Some(process));
            if let Some(position) = found {
                say!(
                    "{} {}; `cargo xtask cluster-restart {}` starts it again",
                    cluster.members[position].name,
                    readiness::describe(status),
                    position + 1
                );
            }
        }
        if children.is_empty() && !cluster.members.iter().any(process::is_running) {
            say!("No member runs any more.");
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(directory: &Path, members: u16) -> Cluster {
        plan::local(directory, members, 9, Security::Plain).unwrap()
    }

    #[test]
    fn data_of_another_topology_is_not_reused() {
        let directory = tempfile::tempdir().unwrap();
        let earlier = cluster(directory.path(), 3);
        check_same_topology(&earlier, &earlier.shape).unwrap();
        let other = cluster(directory.path(), 5).shape;
        let error = check_same_topology(&earlier, &other).unwrap_err().to_string();
        assert!(error.contains("3 members from port 9 on") && error.contains("--fresh"), "{error}");
    }

    #[test]
    fn a_running_cluster_blocks_a_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let mut earlier = cluster(directory.path(), 1);
        earlier.members[0].arguments = vec!["1002".into()];
        let mut child = process::start(Path::new("sleep"), &mut earlier.members[0]).unwrap();
        let error = check_not_running(&earlier).map_err(|error| error.to_string());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(error.unwrap_err().contains("cluster-down"));
        check_not_running(&earlier).unwrap();
    }

    #[test]
    fn a_fresh_start_deletes_the_old_state() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster");
        assert_eq!(clear(&path).unwrap(), None);
        cluster(&path, 1).save(&path).unwrap();
        assert_eq!(clear(&path).unwrap(), None);
        assert!(!path.exists());
    }
}
