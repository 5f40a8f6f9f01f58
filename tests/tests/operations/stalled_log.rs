//! A log that nobody reads holds up nothing.

use super::log_reader::wait_for;
use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};
use rustix::fs::{CWD, Mode, OFlags};
use std::fs::File;
use std::io::Write;

#[test]
fn members_serve_and_stop_while_nobody_reads_their_log() {
    // etcd waits for its log.
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let path = cluster.home.path().join("pipe");
    rustix::fs::mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).expect("a pipe");
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut pipe = File::from(rustix::fs::open(&path, flags, Mode::empty()).expect("it opens"));
    while pipe.write(b"\n").is_ok() {}
    for member in &mut cluster.members {
        member.set_flag("--log-outputs", &format!("stderr,{}", path.display()));
    }
    cluster.start_all();

    let put =
        |at: usize| eventually("a put", || cluster.members[at].client().put("key", "value").ok());
    let compaction = CompactionRequest { revision: put(0), physical: false };
    cluster.members[0].client().compact(compaction).expect("served");
    for (at, member) in cluster.members.iter().enumerate() {
        wait_for(member, &["finished scheduled compaction"]);
        put(at);
    }
    cluster.members[0].stop(Signal::TERM);
}
