//! Compares `history` and `undo` with a model, which is made of the requests and their revisions.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, Signal, random};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;

use super::{etcdctl, txn};

/// A value and its lease; `None` for a key that does not exist.
type Content = Option<(String, i64)>;
type Writes = BTreeMap<String, Content>;

#[derive(Default)]
struct Model {
    /// What each revision has changed.
    revisions: BTreeMap<i64, Writes>,
    /// The revisions of each connection that has written.
    writers: Vec<Vec<i64>>,
    /// The lease that a revision has revoked.
    revocations: BTreeMap<i64, i64>,
    /// The only lease that exists.
    lease: i64,
    compacted: i64,
}

fn keys() -> impl Iterator<Item = String> {
    (0..8).map(|at| format!("k/{at}"))
}

fn text(base64: &Value) -> String {
    let bytes = BASE64_STANDARD.decode(base64.as_str().unwrap_or_default()).expect("base64");
    String::from_utf8(bytes).expect("text")
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn items(array: &Value) -> &[Value] {
    array.as_array().expect("an array")
}

fn patient(member: &Member) -> Client {
    member.client()
}

/// Writes a random txn. It has a put, so it makes a revision.
fn write(client: &Client, rng: &mut StdRng, lease: i64) -> (i64, Writes) {
    let mut writes = Writes::new();
    for is_put in [false, rng.random(), true] {
        let content =
            (rng.random_range(0..4).to_string(), if rng.random_bool(0.3) { lease } else { 0 });
        writes.insert(format!("k/{}", rng.random_range(0..8)), is_put.then_some(content));
    }
    let requests = writes.clone().into_iter().map(|(key, content)| match content {
        Some((value, lease)) => Request::RequestPut(pb::PutRequest {
            key: key.into(),
            value: value.into(),
            lease,
            ..Default::default()
        }),
        None => Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: key.into(),
            ..Default::default()
        }),
    });
    (client.txn(txn(requests)).expect("a txn").header.expect("a header").revision, writes)
}

impl Model {
    fn current(&self) -> i64 {
        self.revisions.len() as i64 + 1
    }

    /// The key at a revision, and the revision of its put; zero if it does not exist.
    fn at(&self, key: &str, revision: i64) -> (Content, i64) {
        let last = self.revisions.range(..=revision).rfind(|(_, writes)| writes.contains_key(key));
        last.filter(|(_, writes)| writes[key].is_some())
            .map_or((None, 0), |(at, writes)| (writes[key].clone(), *at))
    }

    fn has_changed(&self, key: &str, after: i64) -> bool {
        self.revisions.range(after + 1..).any(|(_, writes)| writes.contains_key(key))
    }

    fn add(&mut self, revision: i64, mut writes: Writes) {
        assert_eq!(revision, self.current() + 1);
        writes.retain(|key, content| content.is_some() || self.at(key, revision).0.is_some());
        self.revisions.insert(revision, writes);
    }

    fn write_concurrently(&mut self, members: [&Member; 2], rng: &mut StdRng) {
        let lease = self.lease;
        let written = std::thread::scope(|scope| {
            let writers = members.map(|member| {
                let (client, mut rng) = (patient(member), StdRng::seed_from_u64(rng.random()));
                scope.spawn(move || {
                    (0..20).map(|_| write(&client, &mut rng, lease)).collect::<Vec<_>>()
                })
            });
            writers.map(|writer| writer.join().expect("a writer"))
        });
        self.writers.extend(written.iter().map(|all| all.iter().map(|it| it.0).collect()));
        for (revision, writes) in BTreeMap::from_iter(written.concat()) {
            self.add(revision, writes);
        }
    }

    fn replace_lease(&mut self, client: &Client) {
        client.revoke(self.lease).expect("a revocation");
        let next = self.current() + 1;
        let leased = keys().filter(|key| self.at(key, next).0.is_some_and(|it| it.1 != 0));
        let deleted: Writes = leased.map(|key| (key, None)).collect();
        if !deleted.is_empty() {
            self.add(next, deleted);
            self.revocations.insert(next, self.lease);
        }
        self.lease = client.grant(self.lease + 1, 3600).expect("a lease");
    }

    /// Runs a random undo, and adds what it should have written.
    fn undo(&mut self, member: &Member, rng: &mut StdRng, oldest: i64) {
        let (now, is_single, only_deleted) =
            (self.current(), rng.random_bool(0.5), rng.random_bool(0.2));
        let oldest = if rng.random() { oldest } else { oldest.max(now - 4) };
        let revision = rng.random_range(oldest..now);
        let (mut expected, mut writes) = (BTreeMap::new(), Writes::new());
        for key in
            keys().filter(|key| !is_single || self.revisions[&(revision + 1)].contains_key(key))
        {
            let (target, current) = (self.at(&key, revision).0, self.at(&key, now));
            let status = match &target {
                _ if target == current.0 || only_deleted && current.0.is_some() => continue,
                Some((_, lease)) if ![0, self.lease].contains(lease) => "lease is gone",
                _ if is_single && self.has_changed(&key, revision + 1) => "changed meanwhile",
                _ => "written",
            };
            writes.extend((status == "written").then(|| (key.clone(), target)));
            expected.insert(key, Value::from(status));
        }
        let source = match is_single {
            true => format!("--revision={}", revision + 1),
            false => format!("--to-revision={revision}"),
        };
        let only = format!("--only-deleted={only_deleted}");
        let output = etcdctl(member)
            .run(&["undo", "--prefix", "k/", &source, &only, "--with-leases", "-wjson"], "y\n");
        let report: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let found =
            items(&report["keys"]).iter().map(|it| (text(&it["key"]), it["status"].clone()));
        assert_eq!(found.collect::<BTreeMap<_, _>>(), expected, "{source} {only}");
        assert_eq!(output.status.success(), expected.values().all(|it| it != "changed meanwhile"));
        if !writes.is_empty() {
            self.add(now + 1, writes);
        }
    }

    /// Checks that the history is complete after the revision `oldest`, and a gap up to it.
    fn check(&self, history: &Value, oldest: i64) {
        let gaps = items(&history["gaps"]).iter();
        assert!(
            gaps.flat_map(|it| number(&it["first_revision"])..=number(&it["last_revision"]))
                .eq(2..=oldest),
            "{}",
            history["gaps"]
        );
        let changes = items(&history["changes"]);
        assert!(changes.iter().map(|it| number(&it["revision"])).eq(oldest + 1..=self.current()));
        assert!(
            [1].into_iter().chain(changes.iter().map(|it| number(&it["time_micros"]))).is_sorted()
        );
        let content = |kv: &Value| kv.get("value").map(|value| (text(value), number(&kv["lease"])));
        for (change, revision) in changes.iter().zip(oldest + 1..) {
            let events = items(&change["events"]).iter();
            let writes = events.clone().map(|it| (text(&it["kv"]["key"]), content(&it["kv"])));
            assert_eq!(writes.collect::<Writes>(), self.revisions[&revision], "{change}");
            for event in events {
                assert_eq!(
                    content(&event["prev_kv"]),
                    self.at(&text(&event["kv"]["key"]), revision - 1).0,
                    "{change}"
                );
            }
            assert_eq!(
                change["author"]["revoked_lease"].as_i64().as_ref(),
                self.revocations.get(&revision)
            );
        }
        for revisions in &self.writers {
            let own = changes.iter().filter(|it| revisions.contains(&number(&it["revision"])));
            let addresses: BTreeSet<_> =
                own.map(|it| it["author"]["address"].as_str().expect("an address")).collect();
            assert!(addresses.len() <= 1, "one connection has {addresses:?}");
        }
    }
}

fn history(member: &Member) -> Value {
    let text = etcdctl(member).succeed(&["history", "--prefix", "k/", "--diff", "-wjson"]);
    serde_json::from_str(&text).expect("JSON")
}

#[test]
fn history_and_undo_agree_with_a_model() {
    run(None);
}

#[test]
fn with_an_archive_they_agree_beyond_compactions() {
    let directory = tempfile::tempdir().expect("a directory");
    run(Some(&Archive::in_directory(directory.path())));
}

/// In each round the leader stops, and comes back by a snapshot.
fn run(archive: Option<&Archive>) {
    if !server_is_ours() {
        return;
    }
    let config =
        ClusterConfig::loopback(3).flag("--snapshot-count=5").flag("--snapshot-catchup-entries=2");
    let (mut cluster, mut rng) = (Cluster::prepare(&config), random::rng());
    archive
        .inspect(|it| cluster.members.iter_mut().for_each(|member| it.configure(member, "100ms")));
    cluster.start_all();
    archive.map(|archive| archive.wait_for(1));
    let lease = patient(&cluster.members[0]).grant(1, 3600).expect("a lease");
    let mut model = Model { lease, compacted: 1, ..Model::default() };
    let mut has_installed = false;
    for _ in 0..random::rounds(random::usual_or_full(2, 20)) {
        let leader = cluster.leader();
        cluster.members[leader].stop(if rng.random() { Signal::KILL } else { Signal::TERM });
        let others = [1, 2].map(|step| &cluster.members[(leader + step) % 3]);
        for member in others {
            eventually("a leader", || member.client().get_prefix("k/").ok());
        }
        model.write_concurrently(others, &mut rng);
        model.replace_lease(&patient(others[0]));
        model.write_concurrently(others, &mut rng);
        archive.map(|archive| archive.wait_for(model.current()));
        model.compacted = rng.random_range(model.compacted + 1..model.current());
        let compaction = pb::CompactionRequest { revision: model.compacted, physical: false };
        patient(others[1]).compact(compaction).expect("a compaction");
        cluster.members[leader].start_serving();
        let oldest = if archive.is_some() { 1 } else { model.compacted };
        for member in cluster.members.iter().cycle().take(6) {
            model.undo(member, &mut rng, oldest);
        }
        has_installed |= cluster.members[leader]
            .process()
            .lines()
            .iter()
            .any(|line| line.contains("applied snapshot"));
        let histories: Vec<_> = cluster.members.iter().map(history).collect();
        for history in &histories {
            model.check(history, oldest);
            assert_eq!(history["changes"], histories[0]["changes"]);
        }
    }
    assert!(has_installed, "no member has installed a snapshot");
}
