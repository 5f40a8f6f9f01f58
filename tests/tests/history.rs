//! `etcdctl history` and `etcdctl undo` on clusters. The scripts of `etcdctl::scenarios` check their output.

mod model;

use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::Signal;
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Member, Release, http_client};
use serde_json::Value;

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url]).with_long_timeouts()
}

fn txn(requests: impl Iterator<Item = Request>) -> pb::TxnRequest {
    let success = requests.map(|request| pb::RequestOp { request: Some(request) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// Puts more keys below `k/` than a page has, in the revisions 2 to 13.
fn fill(client: &Client) {
    for hundred in 0..12 {
        let put = |at| {
            let key = format!("k/{hundred}/{at}");
            Request::RequestPut(pb::PutRequest {
                value: format!("{key:1000}").into(),
                key: key.into(),
                ..Default::default()
            })
        };
        client.txn(txn((0..100).map(put))).expect("a txn");
    }
}

fn contents(client: &Client) -> Vec<[bytes::Bytes; 2]> {
    client.get_prefix("k/").expect("a range").into_iter().map(|kv| [kv.key, kv.value]).collect()
}

#[test]
fn many_pages_are_shown_and_undone_without_authors() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--record-authors=false"));
    let (client, etcdctl) = (cluster.members[0].client(), etcdctl(&cluster.members[0]));
    fill(&client);
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    assert_eq!(etcdctl.succeed(&["history", "--prefix", "k/"]).matches("Z, -, -, ").count(), 2400);
    etcdctl.succeed(&["undo", "--revision=14", "--yes"]);
    assert!(contents(&client) == before);

    let url = format!("{}/v3/history/changes", cluster.members[0].client_url);
    let body = br#"{"key": "AA==", "range_end": "AA==", "keys_only": true}"#;
    let response = http_client::send("POST", &url, &[], body).expect("a response");
    let page: Value = serde_json::from_str(&response.body).expect("JSON");
    assert_eq!([&page["changes"][0]["revision"], &page["next_revision"]], ["2", "13"]);
}

#[test]
fn a_plain_etcd_gets_keys_back_from_its_snapshot() {
    let home = tempfile::tempdir().expect("a directory");
    let (mut member, file) = (Member::standalone(home.path()), home.path().join("snapshot.db"));
    member.program = Some(Release::V3_4.server());
    let (client, etcdctl) = (member.start_serving(), etcdctl(&member));
    fill(&client);
    client.delete_prefix("k/3/").expect("a deletion");
    client.put("outside", "1").expect("a put");
    let before = contents(&client);
    client.save_snapshot(&file).expect("a snapshot");
    client.delete_prefix("k/").and_then(|_| client.delete_prefix("o")).expect("deletions");
    let source = format!("--from-snapshot={}", file.display());
    let output = etcdctl.succeed(&["undo", "--prefix", "k/", &source, "--yes"]);
    assert!(contents(&client) == before);
    assert_eq!(client.get_prefix("o").expect("a range"), []);
    let (_, reverse) = output.split_once("To undo this: etcdctl").expect("a command");
    etcdctl.succeed(&reverse.split_whitespace().chain(["--yes"]).collect::<Vec<_>>());
    assert!(contents(&client).is_empty());
    assert!(etcdctl.fail(&["history", "k"]).contains("no history service"));
}

#[test]
fn the_archive_has_what_is_compacted_and_what_it_lacks_is_a_gap() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    let archive = Archive::in_directory(&home.path().join("archive"));
    // These keys are only in the base.
    fill(&member.start_serving());
    member.stop(Signal::TERM);
    archive.configure(&mut member, "10ms");
    let (client, etcdctl) = (member.start_serving(), etcdctl(&member));
    archive.wait_for(13);
    client.put("k/0/0", "good").expect("a put");
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    let stored = etcdctl.succeed(&["history", "k/0/0", "--rev=14"]);
    let revision = client.put("other", "").expect("a put");
    archive.wait_for(revision);
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");

    let gap = "2-13, -, -, -, UNKNOWN, (compacted, and not in the archive)";
    assert_eq!(etcdctl.succeed(&["history", "k/0/0"]), format!("{gap}\n{stored}"));
    assert!(
        etcdctl.fail(&["undo", "k/0/0", "--to-revision=12", "--yes"]).contains("in no archive")
    );
    let time = stored.split(", ").nth(1).expect("a time");
    etcdctl.succeed(&["undo", "--prefix", "k/", "--to", time, "--yes"]);
    assert!(contents(&client) == before);
}
