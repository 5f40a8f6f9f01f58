//! `etcdctl history` and `etcdctl undo` on clusters. The scripts of `etcdctl::scenarios` check their output.

mod model;
mod room;
mod slips;
mod usage;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::Signal;
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Member, Release, Scrape, http_client};
use serde_json::Value;

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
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
    assert_eq!([&page["changes"][0]["revision"], &page["next_revision"]], ["2", "12"]);
    let count = |change: &Value| change["events"].as_array().expect("events").len();
    assert_eq!(page["next_sub_revision"], count(&page["changes"][10]).to_string());

    let joined = etcdctl.succeed(&["history", "--prefix", "k/", "-wjson"]);
    let joined: Value = serde_json::from_str(&joined).expect("JSON");
    assert_eq!([10, 11, 12].map(|at| count(&joined["changes"][at])), [100, 100, 1200]);
}

#[test]
fn an_undo_reads_no_values_between_its_keys() {
    if !server_is_ours() {
        return;
    }
    // The second member refuses the txns with which etcdctl reads.
    for max_txn_ops in ["--max-txn-ops=128", "--max-txn-ops=100"] {
        let cluster = Cluster::start(&ClusterConfig::loopback(1).flag(max_txn_ops));
        let (member, client) = (&cluster.members[0], cluster.members[0].client());
        fill(&client);
        let before = contents(&client);
        let delete = |key: String| {
            Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: key.into(),
                ..Default::default()
            })
        };
        for at in 0..10 {
            client.txn(txn((0..12).map(|it| delete(format!("k/{it}/{at}"))))).expect("a txn");
            client.put("other", "").expect("a put");
        }
        let sent =
            || Scrape::of(&member.client_url).value("etcd_network_client_grpc_sent_bytes_total");
        let start = sent();
        etcdctl(member).succeed(&["undo", "--revision=14,16,18,20,22,24,26,28,30,32", "--yes"]);
        let read = sent() - start;
        assert!((120e3..240e3).contains(&read), "{read} bytes for 120 values of 1,000");
        assert!(contents(&client) == before);
    }
}

/// Runs etcdctl through a relay, which signals it while a request with `marker` is on its way.
fn interrupt(member: &Member, arguments: &[&str], marker: &[u8], signal: Signal) -> String {
    let relay = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = relay.local_addr().expect("an address").to_string();
    let mut process = etcdctl(member).with_endpoints(&[endpoint]).spawn(arguments);
    let (mut client, _) = relay.accept().expect("a connection");
    let address = member.client_url.trim_start_matches("http://");
    let mut server = TcpStream::connect(address).expect("a connection");
    let [mut from, mut to] = [&server, &client].map(|it| it.try_clone().expect("a descriptor"));
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    let (mut buffer, mut signal) = ([0; 4096], Some(signal));
    while let Ok(len @ 1..) = client.read(&mut buffer) {
        let has_marker = buffer[..len].windows(marker.len()).any(|it| it == marker);
        if let Some(signal) = signal.take_if(|_| has_marker) {
            process.signal(signal);
            // This txn must not race with the next run.
            if signal == Signal::KILL {
                break;
            }
        }
        server.write_all(&buffer[..len]).expect("a running member");
    }
    assert!(!process.wait_for_exit().success());
    process.lines().join("\n")
}

#[test]
fn an_interrupted_undo_writes_the_rest_when_it_is_run_again() {
    if !server_is_ours() {
        return;
    }
    for source in ["--revision=14", "--to-revision=13"] {
        let home = tempfile::tempdir().expect("a directory");
        let mut member = Member::standalone(home.path());
        let client = member.start_serving();
        fill(&client);
        let (before, undo) = (contents(&client), ["undo", "--prefix", "k/", source, "--yes"]);
        client.delete_prefix("k/").expect("a deletion");

        // The markers are the starts of values, with their field and length. Reads have only keys.
        interrupt(&member, &undo, b"\x12\xe8\x07k/10/", Signal::KILL);
        assert_eq!(contents(&client).len(), 128);
        let output = interrupt(&member, &undo, b"\x12\xe8\x07k/11/", Signal::TERM);
        let written = contents(&client).len();
        assert!(output.contains(&format!("\n{} written\nTo undo this", written - 128)), "{output}");
        assert!(output.contains("run it again"), "{output}");

        let output = etcdctl(&member).succeed(&undo);
        assert!(output.contains(&format!("0 to leave\n{} written", 1200 - written)), "{output}");
        assert!(contents(&client) == before);
        assert!(client.get_prefix("k/").expect("a range").iter().all(|kv| kv.version == 1));
    }
}

#[test]
fn an_archived_range_of_several_pages_is_undone_and_damage_is_logged() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let (mut member, directory) = (Member::standalone(home.path()), home.path().join("archive"));
    let archive = Archive::in_directory(&directory);
    archive.configure(&mut member, "10ms");
    let (client, etcdctl) = (member.start_serving(), etcdctl(&member));
    let timeline = archive.wait_for(1);
    // Returns the objects of the archive once it has these keys.
    let put = |keys: std::ops::Range<u32>| -> BTreeSet<_> {
        let put = |key| client.put(&format!("k/{key}"), &"v".repeat(1 << 20)).expect("a put");
        archive.wait_for(keys.map(put).fold(0, i64::max));
        let objects = directory.join(&timeline).read_dir().expect("a timeline").flatten();
        objects.map(|object| object.path()).collect()
    };
    let (earlier, later) = (put(0..5), put(5..10));
    // The second page corrects the first.
    client.delete_prefix("k/0").expect("a deletion");
    client.put("k/1", "new").expect("a put");
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    archive.wait_for(14);
    client.compact(pb::CompactionRequest { revision: 14, physical: true }).expect("a compaction");
    let undo = ["undo", "--prefix", "k/", "--to-revision=13", "--yes"];
    etcdctl.succeed(&undo);
    assert!(contents(&client) == before);

    // The base may cover the first uploads, but no base has these.
    for upload in later.difference(&earlier) {
        std::fs::write(upload, "cut").expect("a writable file");
    }
    assert!(etcdctl.fail(&undo).contains("the archive cannot be read"));
    member.process().wait_for_line("changes-000001 is cut short");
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
    let (_, reverse) = output.split_once(" etcdctl ").expect("a command");
    etcdctl.succeed(&reverse.split_whitespace().chain(["--yes"]).collect::<Vec<_>>());
    assert!(contents(&client).is_empty());
    assert!(etcdctl.fail(&["history", "k"]).contains("no history service"));

    assert!(etcdctl.fail(&["du", "--since=1h"]).contains("du --from-snapshot"));
    let sums: Value =
        serde_json::from_str(&etcdctl.succeed(&["du", "k/", &source, "-wjson"])).expect("JSON");
    assert_eq!([&sums["prefixes"][0]["keys"], &sums["prefixes"][0]["writes"]], [1100, 1300]);
    assert!(etcdctl.succeed(&["top", "-n1", "--interval=10ms"]).contains("no prefixes: "));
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
