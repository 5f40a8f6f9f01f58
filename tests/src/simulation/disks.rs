//! The simulated disks of the members.

use std::fs;
use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::control::{self, host};
use crate::Cluster;
use crate::torture::{Disk, Failures, Trouble};

/// On a smaller disk, a member sets a reserve aside, keeps a shorter Raft log, and rewrites its files sooner.
const CAPACITIES: [u64; 4] = [256 << 20, 1 << 30, 64 << 30, 64 << 30];
/// How long a sync takes, in microseconds: on local flash, on a network volume, and on a busy one.
const SYNCS: [Range<u32>; 4] = [50..500, 50..500, 1000..8000, 2000..40_000];

struct SimulatedDisk {
    host: usize,
}

/// Puts the data directory of each member on a disk of its own. No member may run yet.
pub(super) fn disks(cluster: &mut Cluster, random: &mut StdRng) -> Vec<Box<dyn Disk>> {
    let capacity = CAPACITIES.choose(random).expect("there are capacities");
    let mut disks = Vec::<Box<dyn Disk>>::new();
    for (index, member) in cluster.members.iter_mut().enumerate() {
        let root = cluster.home.path().join(format!("{}.disk", member.name));
        fs::create_dir(&root).expect("the run's directory is writable");
        member.set_data_dir(root.join("data"));
        let Range { start, end } = SYNCS.choose(random).expect("there are speeds");
        let disk = SimulatedDisk { host: host(index) };
        disk.send(&format!("root {}", root.display()));
        disk.send(&format!("capacity {capacity}"));
        disk.send(&format!("sync {start} {end}"));
        disks.push(Box::new(disk));
    }
    disks
}

impl SimulatedDisk {
    fn send(&self, command: &str) {
        control::send(&format!("disk {} {command}", self.host));
    }

    fn set_failures(&self, Failures { reads, writes, syncs, error, files }: Failures) {
        self.send(&format!("fail read {reads} EIO {files}"));
        self.send(&format!("fail write {writes} {error} {files}"));
        self.send(&format!("fail sync {syncs} {error} {files}"));
    }
}

impl Disk for SimulatedDisk {
    fn freeze_for(&self, duration: Duration) {
        self.send("freeze");
        sleep(duration);
        self.repair();
    }

    fn cut_power(&self) {
        self.set_failures(Failures {
            writes: Failures::ALL,
            syncs: Failures::ALL,
            ..Failures::NONE
        });
    }

    fn restore_power(&self) {
        self.send("cut-power");
        self.repair();
    }

    fn begin(&self, trouble: Trouble<'_>) {
        match trouble {
            Trouble::Full { free_bytes } => self.send(&format!("leave {free_bytes}")),
            Trouble::Failing(failures) => self.set_failures(failures),
            Trouble::Hanging { after_changes } => self.send(&format!("hang {after_changes}")),
            Trouble::BadPage { file, offset } => {
                self.send(&format!("bad-page {offset} {}", file.display()));
            }
        }
    }

    fn repair(&self) {
        self.set_failures(Failures::NONE);
        self.send("leave all");
        self.send("thaw");
    }
}
