//! The faults of disks, and what a member must do after each.

use std::time::Duration;

use rand::rngs::StdRng;

use super::fault::Fault;
use super::nemesis::Nemesis;
use super::simulated_disk_faults::DiskFault;
use super::supervisor::{Supervisor, damaged_copy};
use super::violation::{Property, Violation};
use crate::Signal;
use crate::process::{is_simulated, server_is_ours};

/// Lets a fault hit the disk of `target`, and waits until the cluster has recovered.
pub(super) fn inject(
    nemesis: &mut Nemesis,
    fault: Fault,
    target: usize,
    duration: Duration,
    random: &mut StdRng,
) -> Result<(), Violation> {
    let repaired_before = repaired_members(nemesis);
    match fault {
        Fault::FullDisk if is_simulated() => {
            DiskFault::new(nemesis, target, duration, random).fill()?
        }
        Fault::FullDisk => {
            nemesis.disks[target].fill_for(duration);
            restart_if_failed(nemesis, target);
        }
        Fault::StalledDisk => nemesis.disks[target].freeze_for(duration),
        Fault::FailedDisk => fail_disk(nemesis, target, duration)?,
        Fault::PowerCut => cut_power(nemesis, &[target], duration),
        Fault::PowerCutAll => cut_power(nemesis, &nemesis.all(), Duration::ZERO),
        Fault::RepeatedPowerCut => {
            DiskFault::new(nemesis, target, duration, random).cut_power_repeatedly()?
        }
        Fault::FlakyDisk => DiskFault::new(nemesis, target, duration, random).fail_calls()?,
        Fault::DamagedFile => DiskFault::new(nemesis, target, duration, random).damage()?,
        _ => unreachable!("{fault:?} is no fault of a disk"),
    }
    nemesis.recover()?;
    // A repair from the peers would hide what costs a lone member its data. The clients must find a planted defect.
    let repaired = repaired_members(nemesis);
    let has_no_damage = repaired == repaired_before || nemesis.plan.defect.is_some();
    Property::Durability
        .require(has_no_damage, || format!("after {fault:?}, {repaired:?} found damaged data"))
}

/// The names of the members that have set damaged data aside.
fn repaired_members(nemesis: &Nemesis) -> Vec<String> {
    let repaired = nemesis.cluster.members.iter().filter(|member| damaged_copy(member).exists());
    repaired.map(|member| member.name.clone()).collect()
}

/// A member may exit at a write that fails, as etcd does. Its supervisor restarts it.
fn restart_if_failed(nemesis: &mut Nemesis, target: usize) {
    let member = &nemesis.cluster.members[target];
    if member.client().put("disk", "").is_err() && member.process().has_exited() {
        nemesis.stop(&[target], Signal::KILL, Duration::ZERO);
    }
}

/// The member is paused for the moment: ext4 may report success for a sync during its shutdown.
fn fail_disk(nemesis: &mut Nemesis, target: usize, duration: Duration) -> Result<(), Violation> {
    let process = nemesis.cluster.members[target].process();
    process.signal(Signal::STOP);
    nemesis.disks[target].freeze_for(Duration::ZERO);
    nemesis.disks[target].cut_power();
    process.signal(Signal::CONT);
    nemesis.hold(duration);
    if server_is_ours() {
        // If it has exited, it must have said why.
        Supervisor::new(nemesis, target).stop(Signal::KILL)?;
    } else {
        nemesis.stop(&[target], Signal::KILL, Duration::ZERO);
    }
    nemesis.disks[target].restore_power();
    Ok(())
}

fn cut_power(nemesis: &mut Nemesis, members: &[usize], downtime: Duration) {
    nemesis.stop(members, Signal::KILL, Duration::ZERO);
    members.iter().for_each(|&at| nemesis.disks[at].cut_power());
    members.iter().for_each(|&at| nemesis.disks[at].restore_power());
    nemesis.hold(downtime);
}
