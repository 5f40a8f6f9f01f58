//! `etcdutl follow` migrates a live etcd to a cluster of this server.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::Event;
use etcd_tests::data_directory::DataCopy;
use etcd_tests::process::{built_program, command_without_etcd_env, server_is_ours};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{
    Churn, Client, Cluster, ClusterConfig, Fixture, Member, Process, Release, Signal,
};
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use std::fs::File;
use std::path::Path;
use tokio_stream::StreamExt as _;
use tonic::transport::Endpoint;

/// Enough revisions to exercise the watch that follows the snapshot.
const REVISIONS: i64 = 300;
const TRIGGER_FILE: &str = "cut-over";

#[test]
fn the_new_cluster_has_the_last_limits_of_the_source() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let source = start_source(&fixture, None);
    crate::tenants::apply(&source, "prefixes: {a/: {max-keys: 1}}");
    let (mut target, mut follow) = follow(&fixture, &source, &[]);
    follow.wait_for_line("caught up");
    crate::tenants::apply(&source, "prefixes: {b/: {requests-per-second: 2}}");
    cut_over(fixture.home());
    assert!(follow.wait_for_exit().success(), "it has cut over");
    target.start_serving();
    let expected = serde_json::json!({"a/": {"max-keys": 1}, "b/": {"requests-per-second": 2}});
    assert_eq!(crate::tenants::limits(&target), expected);
}

#[test]
fn a_client_resumes_its_watch_on_the_new_cluster() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let source = start_source(&fixture, Some(Release::V3_7));
    let churn = Churn::start(std::slice::from_ref(&source.client_url), 7);
    let old = source.client();
    let listed = await_revision(&old, REVISIONS);
    let (mut target, mut follow) = follow(&fixture, &source, &["--verify"]);
    follow.wait_for_line("caught up");

    let seen = events(&source.client_url, listed + 1, listed + REVISIONS);
    let last_seen = revision(seen.last().expect("at least one event"));
    cut_over(fixture.home());
    follow.wait_for_line("cutting over once nothing writes");
    await_revision(&old, last_seen + REVISIONS);
    churn.finish();
    assert!(follow.wait_for_exit().success(), "it has cut over");

    target.start();
    target.wait_until_ready();
    let new = target.client();
    assert_same(&old, &new);
    let listing = |client: &Client| {
        let all = pb::RangeRequest {
            key: b"\0".to_vec().into(),
            range_end: b"\0".to_vec().into(),
            revision: listed,
            ..Default::default()
        };
        client.range(all).expect("the revision that was listed").kvs
    };
    assert_eq!(listing(&old), listing(&new));
    let last = old.put("last", "").expect("a put");
    assert_eq!(new.put("last", "").expect("a put"), last, "both go on at the same revision");
    let received = [seen, events(&target.client_url, last_seen + 1, last)].concat();
    assert!(received == events(&source.client_url, listed + 1, last), "each event once");
}

#[test]
fn three_members_are_followed_while_their_leader_is_killed() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(6).default_timeouts());
    let mut targets = cluster.members.split_off(3);
    let initial = |members: &[Member]| {
        let entries = members.iter().map(|member| format!("{}={}", member.name, member.peer_url));
        entries.collect::<Vec<_>>().join(",")
    };
    let (source_cluster, target_cluster) = (initial(&cluster.members), initial(&targets));
    for source in &mut cluster.members {
        source.program = Some(Release::V3_7.server());
        source.set_flag("--initial-cluster", &source_cluster);
    }
    cluster.start_all();
    let urls = cluster.client_urls();
    let churn = Churn::start(&urls, 11);
    let new = cluster.home.path().join("new");
    let flags = [format!("--initial-cluster={target_cluster}"), "--verify".to_owned()];
    let mut follow = start_follow(cluster.home.path(), &urls.join(","), &new, &flags);
    follow.wait_for_line("caught up");

    let leader = cluster.leader();
    cluster.members[leader].stop(Signal::KILL);
    let survivor = cluster.members[(leader + 1) % 3].client();
    let seen = eventually("an answer", || survivor.status().ok()?.header).revision;
    await_revision(&survivor, seen + REVISIONS);
    cluster.start_all();
    churn.finish();
    cut_over(cluster.home.path());
    assert!(follow.wait_for_exit().success(), "it has cut over");

    for target in &mut targets {
        target.set_flag("--initial-cluster", &target_cluster);
        target.set_flag("--data-dir", &new.join(&target.name).display().to_string());
        target.start();
    }
    for target in &targets {
        target.wait_until_ready();
        assert_same(&survivor, &target.client());
    }
    let revision = targets[0].client().put("last", "").expect("they are one cluster");
    await_revision(&targets[2].client(), revision);
}

/// The source runs this server and loses its newest writes, as after a restore from a backup.
#[test]
fn a_restored_source_is_copied_again() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut source = start_source(&fixture, None);
    source.client().put("kept", "1").expect("a put");
    source.stop(Signal::KILL);
    let backup = DataCopy::of(&source);
    source.start();
    source.wait_until_ready();
    let lost = source.client().put("lost", "2").expect("a put");
    let (mut target, mut follow) = follow(&fixture, &source, &[]);
    follow.wait_for_line(&format!("caught up at revision {lost}"));

    source.stop(Signal::KILL);
    backup.install(&source);
    source.start();
    source.wait_until_ready();
    let client = source.client();
    assert_eq!(client.put("other", "3").expect("a put"), lost, "the revision is reused");
    follow.wait_for_line("restarting the copy");
    cut_over(fixture.home());
    assert!(follow.wait_for_exit().success(), "it has cut over");
    target.start();
    target.wait_until_ready();
    assert_same(&client, &target.client());
}

/// After such a compaction, etcd reports the hash that the revision had before it.
#[test]
fn a_source_that_was_compacted_at_its_last_revision_is_verified() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let source = start_source(&fixture, Some(Release::V3_7));
    let client = source.client();
    client.put("k", "1").expect("a put");
    let revision = client.put("k", "2").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    let (_target, mut follow) = follow(&fixture, &source, &["--verify", "--cut-over"]);
    assert!(follow.wait_for_exit().success(), "it has cut over: {}", follow.lines().join("\n"));
}

/// Starts a single-member source: an etcd `release`, or the server under test for `None`.
fn start_source(fixture: &Fixture, release: Option<Release>) -> Member {
    let mut source = fixture.member(&[]);
    source.program = release.map(Release::server);
    source.start();
    source.wait_until_ready();
    source
}

/// Starts `etcdutl follow`. Returns the member to start after the cut-over, and the process.
fn follow(fixture: &Fixture, source: &Member, flags: &[&str]) -> (Member, Process) {
    let new = fixture.home().join("new");
    let mut target = fixture.member(&[]);
    target.set_flag("--data-dir", &new.display().to_string());
    let mut flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    flags.push(format!("--initial-cluster=alone={}", target.peer_url));
    (target, start_follow(fixture.home(), &source.client_url, &new, &flags))
}

fn start_follow(home: &Path, from: &str, data_dir: &Path, flags: &[String]) -> Process {
    let mut command = command_without_etcd_env(built_program("etcdutl"));
    command.args(["follow", "--from", from, "--data-dir"]).arg(data_dir).args(flags);
    command.arg("--copy-only");
    if !flags.iter().any(|flag| flag == "--cut-over") {
        command.arg("--trigger-file").arg(home.join(TRIGGER_FILE));
    }
    let log = File::create(home.join("follow.log")).expect("a log file");
    Process::start("follow", &command, log)
}

fn cut_over(home: &Path) {
    File::create(home.join(TRIGGER_FILE)).expect("a trigger file");
}

/// Waits until the member reaches at least `revision`, and returns its current revision.
#[track_caller]
fn await_revision(client: &Client, revision: i64) -> i64 {
    eventually("more revisions", || {
        let reached = client.status().ok()?.header?.revision;
        (reached >= revision).then_some(reached)
    })
}

/// Asserts that both members have the same revision, KV hash and leases.
#[track_caller]
fn assert_same(old: &Client, new: &Client) {
    let revision = await_revision(old, 0);
    assert_eq!(await_revision(new, revision), revision);
    let hash = |client: &Client| client.hash_kv(revision).expect("a hash").hash;
    assert_eq!(hash(old), hash(new), "at revision {revision}");
    let leases = |client: &Client| {
        let mut leases = client.leases().expect("a list of leases");
        leases.sort_unstable();
        leases
    };
    assert_eq!(leases(old), leases(new));
}

/// Watches all keys and returns the events from revision `first` to at least `last`.
fn events(url: &str, first: i64, last: i64) -> Vec<Event> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let received = async {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let channel = endpoint.connect().await.expect("the member serves");
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let create = pb::WatchCreateRequest {
            key: b"\0".to_vec().into(),
            range_end: b"\0".to_vec().into(),
            start_revision: first,
            prev_kv: true,
            ..Default::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut responses = client.watch(requests).await.expect("a stream").into_inner();
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|event| revision(event) < last) {
            let response = responses.next().await.expect("an open stream").expect("no error");
            assert!(!response.canceled, "{}", response.cancel_reason);
            events.extend(response.events);
        }
        events
    };
    let within = async { tokio::time::timeout(PATIENCE, received).await };
    runtime.expect("a runtime").block_on(within).expect("events in time")
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().expect("an event has a key").mod_revision
}
