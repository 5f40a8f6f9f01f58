//! Limits and clocks of the member's process. Go reads the clock without the C library, so etcd's stays right.

use std::time::UNIX_EPOCH;

use anyhow::{Result, anyhow, ensure};

use super::host::{Host, is_ours, wait_for_line};
use crate::torture::preload;

const YEAR_SECONDS: i64 = 365 * 24 * 3600;

pub(super) fn no_proc(host: &mut Host) -> Result<()> {
    host.launch_after_mounts("mount -t tmpfs tmpfs /proc");
    host.live()
}

pub(super) fn one_processor(host: &mut Host) -> Result<()> {
    host.launch_with("taskset", &["--cpu-list", &rustix::thread::sched_getcpu().to_string()]);
    host.live()
}

/// etcd needs more than 150.
pub(super) fn few_descriptors(host: &mut Host) -> Result<()> {
    host.launch_with("prlimit", &["--nofile=160"]);
    host.live()
}

/// The clock is set while the member runs, and is back in 1970 at its next start.
pub(super) fn clock_in_1970(host: &mut Host) -> Result<()> {
    let clock = preload::install(&mut host.cluster, None).remove(0);
    let to_1970 = 100 - i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    clock.set_offset(to_1970);
    host.start()?;
    if is_ours(host.member()) {
        wait_for_line(host.member(), r#""ts":"1970-"#)?;
    }
    host.write()?;
    clock.set_offset(0);
    host.write()?;
    clock.set_offset(to_1970);
    host.restart()
}

pub(super) fn clock_jumps(host: &mut Host) -> Result<()> {
    let clock = preload::install(&mut host.cluster, None).remove(0);
    host.start()?;
    let lease = host.member().client().grant(0, 3600).map_err(|it| anyhow!("no lease: {it}"))?;
    for seconds in [YEAR_SECONDS, -YEAR_SECONDS] {
        clock.set_offset(seconds);
        host.write()?;
        host.restart()?;
        let left = host.member().client().time_to_live(lease).map(|it| it.ttl);
        ensure!(matches!(left, Ok(1..=3601)), "a lease of an hour has {left:?} seconds left");
    }
    Ok(())
}
