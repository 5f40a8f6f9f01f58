//! Data directories that others use too.

use std::fs;
use std::os::unix::fs::chown;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::host::{Host, USER, is_ours, wait_for_line};
use crate::operator::succeed;
use crate::{Member, NetworkNamespace, ports};

/// As in a Deployment's rolling update, the new process has other ports.
pub(super) fn locked_by_the_old_process(host: &mut Host) -> Result<()> {
    host.start()?;
    host.write()?;
    let url = || format!("http://127.0.0.1:{}", ports::free());
    let mut new = Member::new("new", host.cluster.home.path(), NetworkNamespace::Current);
    let old = host.member();
    new.program.clone_from(&old.program);
    new.arguments.clone_from(&old.arguments);
    new.data_dir.clone_from(&old.data_dir);
    new.client_url = url();
    new.set_flag("--listen-client-urls", &new.client_url.clone());
    new.set_flag("--listen-peer-urls", &url());
    new.start();
    wait_for_line(&new, "locked by another process")?;
    host.write()?;
    host.stop();
    *host.member() = new;
    host.wait_until_serving()?;
    host.write()?;
    host.restart()
}

pub(super) fn foreign_files_in_the_data_dir(host: &mut Host) -> Result<()> {
    for directory in ["", "lost+found", "member"] {
        let directory = host.member().data_dir.join(directory);
        fs::create_dir(&directory)?;
        fs::write(directory.join(".keep"), "")?;
    }
    host.live()
}

pub(super) fn foreign_files_in_the_wal_dir(host: &mut Host) -> Result<()> {
    let directory = host.path("wal");
    fs::create_dir_all(directory.join(".snapshot"))?;
    fs::write(directory.join(".keep"), "")?;
    host.member().set_flag("--wal-dir", &directory.display().to_string());
    host.live()
}

/// The user's next start may fail, if both starts have named the command that mends it.
pub(super) fn one_start_as_root(host: &mut Host) -> Result<()> {
    let wal_dir = host.path("the wal");
    chown(host.cluster.home.path(), Some(USER), Some(USER))?;
    host.member().set_flag("--wal-dir", &wal_dir.display().to_string());
    host.member().user = Some(USER);
    host.start()?;
    host.write()?;
    host.member().user = None;
    host.restart()?;
    let warned = if is_ours(host.member()) { Some(chown_command(host.member())?) } else { None };
    host.member().user = Some(USER);
    if host.restart().is_ok() {
        return Ok(());
    }
    let command = chown_command(host.member())?;
    anyhow::ensure!(warned.as_ref() == Some(&command), "root was told {warned:?}, not {command}");
    host.member().kill();
    succeed(Command::new("sh").args(["-c", &command]));
    host.live()
}

fn chown_command(member: &Member) -> Result<String> {
    let lines = member.process().lines();
    let mut quoted = lines.iter().flat_map(|line| line.split('`'));
    quoted.find(|it| it.starts_with("chown ")).map(str::to_owned).context("no line has a `chown`")
}

pub(super) fn read_only_root(host: &mut Host) -> Result<()> {
    host.launch_after_mounts(
        r#"mount --bind "$0" "$0"; mount -o remount,bind,ro /; export TMPDIR=/ HOME=/; cd /"#,
    );
    host.live()
}
