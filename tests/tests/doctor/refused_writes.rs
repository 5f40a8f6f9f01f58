//! The first line does not call a cluster well that takes no puts.

use super::visit::Doctor;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, SmallDisk};

#[test]
fn full_disks_and_alarms_come_first() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let disk = SmallDisk::mount(cluster.home.path().join("disk"), 400);
    cluster.members[0].set_data_dir(disk.path.join("m1"));
    cluster.start_all();
    let (doctor, client) = (Doctor::of(&cluster), cluster.members[0].client());
    let begins_with = |text: &str| {
        eventually(text, || {
            let output = doctor.etcdctl.run(&["doctor", "--interval=200ms"], "");
            output.stdout.starts_with(text.as_bytes()).then_some(())
        });
    };
    let ballast = disk.fill(8 << 20);
    eventually("a refused put", || client.put("key", "").err());
    begins_with("The cluster has a quorum, but no voter that serves has disk space left");
    std::fs::remove_file(ballast).expect("a file");
    begins_with("The cluster can take 0 failures");
    for (alarm, refused) in [(AlarmType::Nospace, "puts"), (AlarmType::Corrupt, "writes")] {
        let request = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: 7,
            alarm: alarm as i32,
        };
        eventually("an alarm", || client.alarm(request).ok());
        begins_with(&format!("The cluster has a quorum, but it refuses {refused}"));
    }
}
