//! A cluster runs on a file system without hard links or `fallocate`, such as vfat.

use super::workload;
use etcd_tests::faulty_disk::{Errno, FaultyDisk};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};
use std::path::Path;

/// Names a directory on a real file system to test instead of the simulated one.
const DIRECTORY_VARIABLE: &str = "ETCD_TEST_FOLDER";

#[test]
fn a_cluster_forms_catches_up_by_snapshot_and_restarts_without_links() {
    if let Some(directory) = std::env::var_os(DIRECTORY_VARIABLE) {
        return check(Cluster::prepare(&ClusterConfig::loopback(3)), Path::new(&directory));
    }
    let cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let disk = FaultyDisk::mount(cluster.home.path());
    disk.forbid("link", Errno::EPERM);
    disk.forbid("fallocate", Errno::EOPNOTSUPP);
    check(cluster, disk.path());
}

fn check(mut cluster: Cluster, directory: &Path) {
    for member in &mut cluster.members {
        member.set_data_dir(directory.join(&member.name));
        member.arguments.extend(workload::frequent_flush_flags());
    }
    cluster.start_all();
    let lagging = (cluster.leader() + 1) % 3;
    cluster.members[lagging].stop(Signal::KILL);
    let record = workload::run(&cluster.members[(lagging + 1) % 3].client());
    cluster.members[lagging].start();
    cluster.members[lagging].wait_until_ready();
    cluster.wait_for_same_revision();
    let others = cluster.members.iter().enumerate().filter(|(index, _)| *index != lagging);
    let sent = |line: &String| line.contains("sent database snapshot");
    eventually("the snapshot that the member must have needed", || {
        others.clone().find(|(_, member)| member.process().lines().iter().any(sent)).map(drop)
    });

    for member in &mut cluster.members {
        member.stop(Signal::KILL);
    }
    cluster.start_all();
    for member in &cluster.members {
        assert!(workload::read(&member.client()) == record, "{}", member.name);
    }
}
