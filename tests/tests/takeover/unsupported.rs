//! Intact data directories that this server cannot take over.

use super::source_cluster::{self, ClusterSpec};
use super::{rejection, successor};
use etcd_tests::{Member, Release, Signal, http_client};

/// Makes etcd serve the v2 API.
const V2: &str = "--enable-v2";

#[test]
fn a_running_etcd_keeps_its_data_until_it_stops() {
    let mut cluster = source_cluster::start(&ClusterSpec::new(Release::V3_7, 1));
    let mut second = Member::standalone(cluster.home.path());
    second.set_flag("--data-dir", &cluster.members[0].data_dir.to_string_lossy());
    second.start();
    second.process().wait_for_line("locked by another process");
    cluster.members[0].client().put("k", "v").expect("etcd still serves");
    assert!(!cluster.members[0].data_dir.join("member/state").exists());
    cluster.members[0].stop(Signal::TERM);
    second.wait_until_ready();
    assert_eq!(second.client().get_prefix("k").expect("a range").len(), 1);
}

#[test]
fn keys_of_the_v2_api_are_refused_by_name() {
    let mut spec = ClusterSpec::new(Release::V3_4, 1);
    spec.flags = vec![V2, "--snapshot-count=20"];
    let mut cluster = source_cluster::start(&spec);
    let key = format!("{}/v2/keys/kept", cluster.members[0].client_url);
    let response = http_client::request("PUT", &format!("{key}?value=v"), &[]).expect("a response");
    assert_eq!(response.status, 201, "{response:?}");
    kill_etcd(&mut cluster.members[0]);
    // The key is in the WAL at first, and later only in a snapshot file.
    rejection::check(&mut cluster, "/1/kept");
    restart_etcd(&mut cluster.members[0]);
    force_snapshots(&cluster.members[0]);
    kill_etcd(&mut cluster.members[0]);
    rejection::check(&mut cluster, "/1/kept");

    // Follow the advice of the error message.
    restart_etcd(&mut cluster.members[0]);
    assert_eq!(http_client::request("DELETE", &key, &[]).expect("a response").status, 200);
    force_snapshots(&cluster.members[0]);
    kill_etcd(&mut cluster.members[0]);
    successor::start(&mut cluster, Release::V3_4);
    assert_eq!(cluster.members[0].client().get_prefix("v3/").expect("it serves").len(), 1);
}

/// Kills etcd and removes the flag that only old releases accept.
fn kill_etcd(member: &mut Member) {
    member.stop(Signal::KILL);
    member.arguments.retain(|argument| argument != V2);
}

fn restart_etcd(member: &mut Member) {
    member.program = Some(Release::V3_4.server());
    member.arguments.push(V2.to_owned());
    member.start();
    member.wait_until_ready();
}

/// Puts a key often enough for the member to take at least two snapshots.
fn force_snapshots(member: &Member) {
    let client = member.client();
    for _ in 0..50 {
        client.put("v3/k", "v").expect("a put");
    }
}
