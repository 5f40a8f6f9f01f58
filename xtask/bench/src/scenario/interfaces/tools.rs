//! The jobs that run a program: etcdctl, etcdutl, and the server itself. Each server runs with its own tools.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tokio::process::Command;

use super::caller::{Caller, store_keys};
use crate::client::kv_requests::{self, Consistency, kv};
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::Cluster;

pub(super) async fn put(mut caller: Caller<'_>) -> Result<()> {
    let (key, value) = (caller.own_key(), caller.value());
    let line = format!("put {} {}", str::from_utf8(&key)?, str::from_utf8(&value)?);
    etcdctl(caller, &line, "OK").await
}

/// Runs `ours` or `theirs`, which must print all stored values.
pub(super) async fn list(mut caller: Caller<'_>, ours: &str, theirs: &str) -> Result<()> {
    let line = if caller.target.program.is_this_server()? { ours } else { theirs };
    let bytes = caller.stored_keys() as usize * caller.config.value_bytes;
    while caller.goes_on().await {
        ensure!(call(&caller, line).await?.len() > bytes, "the output is too short");
    }
    Ok(())
}

/// etcd's users read all names instead.
pub(super) async fn ls(caller: Caller<'_>) -> Result<()> {
    let is_ours = caller.target.program.is_this_server()?;
    etcdctl(caller, if is_ours { "ls k" } else { "get --prefix k --keys-only" }, "k").await
}

/// Writes all stored keys under a new prefix.
pub(super) async fn import(mut caller: Caller<'_>) -> Result<()> {
    if !has_command(&caller, "import").await {
        return Ok(());
    }
    let file = own_path(&caller, "jsonl");
    std::fs::write(&file, call(&caller, "export --prefix k").await?)?;
    let (own, mut round) = (caller.own_key(), 0);
    let connection = caller.connect().await?;
    while caller.goes_on().await {
        round += 1;
        let prefix = format!("{}/{round}/k", str::from_utf8(&own)?);
        call(&caller, &format!("import {} --yes --dest-prefix {prefix}", file.display())).await?;
        expect_key(&connection, &[prefix.as_bytes(), &caller.stored_key()[1..]].concat()).await?;
    }
    Ok(())
}

pub(super) async fn etcdctl(mut caller: Caller<'_>, line: &str, answer: &str) -> Result<()> {
    while caller.goes_on().await {
        expect(&call(&caller, line).await?, answer)?;
    }
    Ok(())
}

/// Runs `line` if this etcdctl has the command that is its first word.
pub(super) async fn only_ours(caller: Caller<'_>, line: &str, answer: &str) -> Result<()> {
    match has_command(&caller, line.split(' ').next().unwrap_or(line)).await {
        true => etcdctl(caller, line, answer).await,
        false => Ok(()),
    }
}

pub(super) async fn du(caller: Caller<'_>) -> Result<()> {
    du_with(caller, "du -w json").await
}

pub(super) async fn du_of_snapshot(caller: Caller<'_>) -> Result<()> {
    let line = format!("du -w json --from-snapshot {}", snapshot(&caller).await?.display());
    du_with(caller, &line).await
}

async fn du_with(caller: Caller<'_>, line: &str) -> Result<()> {
    let sum = format!(r#""prefix":"","keys":{},"#, caller.stored_keys());
    only_ours(caller, line, &sum).await
}

pub(super) async fn save(mut caller: Caller<'_>) -> Result<()> {
    while caller.goes_on().await {
        snapshot(&caller).await?;
    }
    Ok(())
}

/// Reads a snapshot file.
pub(super) async fn etcdutl(mut caller: Caller<'_>, line: &str, answer: &str) -> Result<()> {
    let line = format!("{line} {}", snapshot(&caller).await?.display());
    while caller.goes_on().await {
        expect(&run(&caller.target.program.tool("etcdutl"), &line).await?, answer)?;
    }
    Ok(())
}

/// Until the member has served a key, and has stopped.
pub(super) async fn restore(mut caller: Caller<'_>) -> Result<()> {
    if !caller.is_alone() {
        return Ok(());
    }
    let (mut cluster, file) = (stopped_member(&caller).await?, snapshot(&caller).await?);
    let line =
        format!("snapshot restore {} {}", file.display(), cluster.restore_flags()?.join(" "));
    while caller.goes_on().await {
        std::fs::remove_dir_all(cluster.data_dir())?;
        run(&caller.target.program.tool("etcdutl"), &line).await?;
        start_and_stop(&mut caller, &mut cluster).await?;
    }
    Ok(())
}

pub(super) async fn restart(mut caller: Caller<'_>) -> Result<()> {
    if !caller.is_alone() {
        return Ok(());
    }
    let mut cluster = stopped_member(&caller).await?;
    while caller.goes_on().await {
        start_and_stop(&mut caller, &mut cluster).await?;
    }
    Ok(())
}

/// Until each has served a read. They are then killed.
pub(super) async fn found(mut caller: Caller<'_>, members: usize) -> Result<()> {
    while caller.is_alone() && caller.goes_on().await {
        Cluster::start(&caller.target.program, members, &caller.config.scratch).await?;
    }
    Ok(())
}

/// It has the same keys as the row's member.
async fn stopped_member(caller: &Caller<'_>) -> Result<Cluster> {
    let mut cluster = Cluster::start(&caller.target.program, 1, &caller.config.scratch).await?;
    store_keys(&cluster, caller.config, caller.scale).await?;
    cluster.stop_member(0, Signal::TERM)?;
    Ok(cluster)
}

async fn start_and_stop(caller: &mut Caller<'_>, cluster: &mut Cluster) -> Result<()> {
    cluster.start_members([0], &caller.target.program.path).await?;
    let connection = TonicConnection::open(cluster.addresses()[0]).await?;
    expect_key(&connection, &caller.stored_key()).await?;
    drop(connection);
    cluster.stop_member(0, Signal::TERM)
}

async fn expect_key(connection: &TonicConnection, key: &[u8]) -> Result<()> {
    let response = kv(connection).range(kv_requests::get(key, Consistency::Linearizable)).await?;
    ensure!(response.into_inner().count == 1, "a key is missing");
    Ok(())
}

async fn snapshot(caller: &Caller<'_>) -> Result<PathBuf> {
    let file = own_path(caller, "db");
    expect(&call(caller, &format!("snapshot save {}", file.display())).await?, "Snapshot saved")?;
    Ok(file)
}

pub(super) fn own_path(caller: &Caller<'_>, extension: &str) -> PathBuf {
    caller.target.cluster.directory().join(format!("{}.{extension}", caller.number))
}

/// etcd's etcdctl lacks this project's commands, and that of an earlier release lacks some. For an unknown
/// subcommand, it may print the help of the parent.
pub(super) async fn has_command(caller: &Caller<'_>, command: &str) -> bool {
    let help = call(caller, &format!("{command} --help")).await;
    help.is_ok_and(|help| expect(&help, &format!("Usage:\n  etcdctl {command} ")).is_ok())
}

pub(super) async fn call(caller: &Caller<'_>, line: &str) -> Result<Vec<u8>> {
    let line = format!("--endpoints {} {line}", caller.target.address(caller.number));
    run(&caller.target.program.tool("etcdctl"), &line).await
}

async fn run(tool: &Path, line: &str) -> Result<Vec<u8>> {
    let mut command = Command::new(tool);
    let output =
        command.args(line.split(' ')).stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("running {}", tool.display()))?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

pub(super) fn expect(output: &[u8], answer: &str) -> Result<()> {
    let output = String::from_utf8_lossy(output);
    ensure!(output.contains(answer), "the output lacks {answer:?}: {output:.200}");
    Ok(())
}
