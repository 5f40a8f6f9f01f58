//! Authentication and alarms stay in force after a takeover.

use super::source_cluster::{self, ClusterSpec};
use super::successor;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::{Client, Etcdctl, Release, Signal};
use pb::alarm_request::AlarmAction;

#[test]
fn passwords_and_alarms_of_an_etcd_stay_in_force() {
    let mut spec = ClusterSpec::new(Release::V3_7, 1);
    // etcd's default bcrypt cost takes seconds in an unoptimized build.
    spec.flags.push("--bcrypt-cost=4");
    let mut cluster = source_cluster::start(&spec);
    let client = cluster.members[0].client();
    source_cluster::populate(&client);
    client.put("k", "v").expect("a put");
    client.add_user("root", "secret").expect("a user");
    client.grant_role("root", "root").expect("a grant");
    raise_alarm(&client);
    client.enable_auth().expect("authentication");
    drop(client);
    cluster.members[0].stop(Signal::KILL);

    successor::start(&mut cluster, Release::V3_7);
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.client_urls());
    let error = etcdctl.fail(&["get", "k"]);
    assert!(error.contains("user name is empty"), "{error}");
    let error = etcdctl.fail(&["get", "k", "--user=ann:another"]);
    assert!(error.contains("authentication failed"), "{error}");
    let ann = "--user=ann:a password";
    assert_eq!(etcdctl.succeed(&["get", "k", ann]), "k\nv\n");
    let error = etcdctl.fail(&["get", "other", ann]);
    assert!(error.contains("permission denied"), "{error}");
    let error = etcdctl.fail(&["put", "k", "w", ann]);
    assert!(error.contains("database space exceeded"), "{error}");
    etcdctl.succeed(&["alarm", "disarm", "--user=root:secret"]);
    assert_eq!(etcdctl.succeed(&["put", "k", "w", ann]), "OK\n");
}

fn raise_alarm(client: &Client) {
    let member_id = client.status().expect("it runs").header.unwrap_or_default().member_id;
    let (action, alarm) = (AlarmAction::Activate.into(), pb::AlarmType::Nospace.into());
    client.alarm(pb::AlarmRequest { action, member_id, alarm }).expect("an alarm");
}
