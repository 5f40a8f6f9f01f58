//! Compares `etcdctl du` with a model, which is made of the keys that a range returns after each write.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_proto::mvccpb::KeyValue;
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Signal, http_client, random};
use prost::Message as _;
use rand::RngExt as _;
use serde_json::Value;

use super::{etcdctl, txn};

/// The keys, live bytes, history bytes and writes of each name.
type Sums = BTreeMap<String, [u64; 4]>;

/// The keys at each revision.
#[derive(Default)]
struct Model(BTreeMap<i64, BTreeMap<String, KeyValue>>);

impl Model {
    fn look(&mut self, client: &Client) -> i64 {
        let kvs = client.get_prefix("k").expect("a range").into_iter();
        let revision = client.status().expect("a status").header.expect("a header").revision;
        let named = kvs.map(|kv| (String::from_utf8_lossy(&kv.key).into_owned(), kv));
        self.0.insert(revision, named.collect());
        revision
    }

    /// The sums of each key at `until`, with the writes after `since`.
    fn keys(&self, since: i64, until: i64) -> Sums {
        let bytes = |kv: Option<&KeyValue>| kv.map_or(0, |kv| kv.encoded_len() as u64);
        let live = self.0[&until].iter().map(|(key, kv)| (key.clone(), [1, bytes(Some(kv)), 0, 0]));
        let mut sums = Sums::from_iter(live);
        for revision in since + 1..=until {
            let [before, after] = [revision - 1, revision].map(|at| &self.0[&at]);
            for key in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                if before.get(key) != after.get(key) {
                    let tombstone = KeyValue { key: key.clone().into(), ..KeyValue::default() };
                    let tombstone = (!after.contains_key(key)).then_some(&tombstone);
                    let [.., history, writes] = sums.entry(key.clone()).or_default();
                    *history += bytes(before.get(key)) + bytes(tombstone);
                    *writes += 1;
                }
            }
        }
        sums
    }
}

/// The sums of the empty prefix, and of two levels below it.
fn levels(keys: &Sums) -> Sums {
    let mut sums = Sums::new();
    for (key, numbers) in keys {
        for end in key.match_indices('/').take(2).map(|(at, _)| at + 1).chain([0]) {
            let sum = sums.entry(key[..end].to_owned()).or_default();
            sum.iter_mut().zip(numbers).for_each(|(sum, number)| *sum += number);
        }
    }
    sums
}

fn heaviest(keys: &Sums) -> Sums {
    let mut keys = Vec::from_iter(keys.clone());
    keys.sort_by_key(|(_, [_, live, history, _])| std::cmp::Reverse(live + history));
    keys.into_iter().take(10).collect()
}

/// The prefixes and the heaviest keys that `du` prints.
fn du(etcdctl: &Etcdctl, arguments: &[&str]) -> [Sums; 2] {
    let output = etcdctl.run(&[&["du", "-wjson"], arguments].concat(), "");
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    [("prefixes", "prefix"), ("heaviestKeys", "key")].map(|(list, name)| {
        let sum = |sum: &Value| {
            let name = BASE64_STANDARD.decode(sum[name].as_str().expect("a name")).expect("base64");
            let numbers = ["keys", "bytes", "historyBytes", "writes"];
            (
                String::from_utf8(name).expect("text"),
                numbers.map(|it| sum[it].as_u64().expect("a number")),
            )
        };
        report[list].as_array().expect("a list").iter().map(sum).collect()
    })
}

/// A flag with the time of a revision.
fn time_flag(etcdctl: &Etcdctl, flag: &str, revision: i64) -> String {
    let history =
        etcdctl.succeed(&["history", "--prefix", "k", &format!("--rev={revision}"), "-wjson"]);
    let history: Value = serde_json::from_str(&history).expect("JSON");
    let micros = history["changes"][0]["time_micros"].as_i64().expect("a time");
    format!("--{flag}=@{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

#[test]
fn the_store_a_snapshot_and_the_archive_have_the_sums_of_the_model() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members[0].stop(Signal::TERM);
    archive.configure(&mut cluster.members[0], "10ms");
    let client = cluster.members[0].start_serving();
    archive.wait_for(1);
    let etcdctl = etcdctl(&cluster.members[0]);
    let mut model = Model::default();
    model.look(&client);
    let mut rng = random::rng();
    let mut write = || {
        for _ in 0..60 {
            let parts =
                (0..rng.random_range(1..5)).map(|_| ["k", "k.", "k0"][rng.random_range(0..3)]);
            let key = Vec::from_iter(parts).join("/");
            match rng.random_bool(0.1) && key.contains('/') {
                true => client.delete_prefix(&key).expect("a deletion"),
                false => client.put(&key, &"v".repeat(rng.random_range(0..300))).expect("a put"),
            };
            model.look(&client);
        }
        model.look(&client)
    };
    let first = write();
    let second = write();
    let last = write();
    let since = time_flag(&etcdctl, "since", first + 1);
    let until = time_flag(&etcdctl, "until", second);
    let check = |arguments: &[&str], keys: Sums| {
        assert_eq!(du(&etcdctl, arguments), [levels(&keys), heaviest(&keys)], "{arguments:?}");
    };
    check(&[], model.keys(1, last));
    check(&[&since], model.keys(first, last));
    check(&[&since, &until], model.keys(first, second));

    archive.wait_for(last);
    let revision = second + 10;
    client.compact(pb::CompactionRequest { revision, physical: false }).expect("a compaction");
    check(&[], model.keys(revision, last));
    let file = cluster.home.path().join("snapshot.db");
    client.save_snapshot(&file).expect("a snapshot");
    check(&[&format!("--from-snapshot={}", file.display())], model.keys(revision, last));

    // The archive has the compacted writes and keys, which take no room in the store.
    let mut keys = model.keys(first, second);
    keys.values_mut().for_each(|[.., history, _]| *history = 0);
    assert_eq!(du(&etcdctl, &[&since, &until])[0], levels(&keys));
    assert_eq!(du(&etcdctl, &[&since])[0][""][3], levels(&model.keys(first, last))[""][3]);
}

#[test]
fn many_pages_are_summed_and_the_gateway_serves_one() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let member = &cluster.members[0];
    let client = member.client();
    let mut model = Model::default();
    model.look(&client);
    for batch in 0..3 {
        let put = |at| {
            let key = format!("k/{batch}{at:10000}/key").into();
            Request::RequestPut(pb::PutRequest {
                key,
                value: vec![0; at].into(),
                ..Default::default()
            })
        };
        client.txn(txn((0..100).map(put))).expect("a txn");
        model.look(&client);
    }
    let keys = model.keys(1, 4);
    assert!(du(&etcdctl(member), &[]) == [levels(&keys), heaviest(&keys)]);

    let url = format!("{}/v3/history/usage", member.client_url);
    let body = br#"{"key": "AA==", "range_end": "AA==", "depth": 2}"#;
    let response = http_client::send("POST", &url, &[], body).expect("a response");
    let page: Value = serde_json::from_str(&response.body).expect("JSON");
    assert_eq!([&page["revision"], &page["prefixes"][0]["keys"]], ["4", "1"]);
    assert!(page["next_key"].is_string() && response.body.len() < 2 << 20);
}
