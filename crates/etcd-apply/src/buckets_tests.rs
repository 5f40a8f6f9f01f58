//! Tests of the state's hash and of its snapshot file.

use std::io::Write as _;

use etcd_bolt::{BoltReader, Content};
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, CompactionRequest, InternalRaftRequest, PutRequest};
use etcd_proto::membershippb::ClusterVersionSetRequest;

use super::*;
use crate::Views;
use crate::harness::Harness;

/// The snapshot file as text, with a line for each bucket and pair.
fn file(views: &Views) -> Vec<String> {
    let mut file = tempfile::tempfile().expect("a temporary file");
    let written = views.buckets(|buckets| {
        let layout = buckets.measure()?;
        buckets.write(layout, &mut file)?;
        Ok::<_, Error>(layout.byte_size())
    });
    file.flush().expect("the disk has room");
    assert_eq!(written.expect("the storage works"), file.metadata().expect("the metadata").len());
    let reader = BoltReader::of(file).expect("a valid bbolt file");
    let mut lines = Vec::new();
    for bucket in reader.entries(&reader.root()) {
        let bucket = bucket.expect("a valid bbolt file");
        let Content::Bucket(pairs) = bucket.content else { panic!("{bucket:?}") };
        lines.push(format!("{}:", bucket.key.escape_ascii()));
        for pair in reader.entries(&pairs) {
            let pair = pair.expect("a valid bbolt file");
            let Content::Value(value) = pair.content else { panic!("{pair:?}") };
            lines.push(format!("{} = {}", pair.key.escape_ascii(), value.escape_ascii()));
        }
    }
    lines
}

fn hash(views: &Views) -> u32 {
    views.buckets(|buckets| buckets.hash()).expect("the storage works")
}

fn set_version(harness: &mut Harness, version: &str) {
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: version.to_owned() });
    let reply = harness.apply(InternalRaftRequest { cluster_version_set, ..Default::default() });
    reply.expect("the version is set");
}

#[test]
fn the_snapshot_file_has_the_same_contents_as_in_etcd() {
    let mut harness = Harness::new();
    set_version(&mut harness, "3.7.0");
    harness.put("foo", "bar");
    let compaction = Some(CompactionRequest { revision: 2, physical: false });
    let compacted = harness.apply(InternalRaftRequest { compaction, ..Default::default() });
    compacted.expect("revision 2 is there");
    let alarm = Some(AlarmRequest { action: AlarmAction::Activate as i32, member_id: 1, alarm: 1 });
    harness
        .apply(InternalRaftRequest { alarm, ..Default::default() })
        .expect("the alarm is raised");
    harness.apply_membership(&[(1, "http://a:1", false), (17, "http://b:1", true)]);

    let zeros = |count: usize| "\\x00".repeat(count);
    let revision = |main: &str| format!("{}{main}_{}", zeros(7), zeros(8));
    let members = [
        r#"1 = {\"id\":1,\"peerURLs\":[\"http://a:1\"]}"#.to_owned(),
        r#"11 = {\"id\":17,\"peerURLs\":[\"http://b:1\"],\"isLearner\":true}"#.to_owned(),
    ];
    let meta = [
        r#"confState = {\"voters\":[1],\"learners\":[17],\"auto_leave\":false}"#.to_owned(),
        format!("consistent_index = {}\\x06", zeros(7)),
        format!("scheduledCompactRev = {}", revision("\\x02")),
        "storageVersion = 3.7.0".to_owned(),
        format!("term = {}\\x02", zeros(7)),
    ];
    let mut expected = vec![
        "alarm:".to_owned(),
        "\\x08\\x01\\x10\\x01 = ".to_owned(),
        "auth:".to_owned(),
        format!("authRevision = {}\\x01", zeros(7)),
        "authRoles:".to_owned(),
        "authUsers:".to_owned(),
        "cluster:".to_owned(),
        "clusterVersion = 3.7.0".to_owned(),
        "key:".to_owned(),
        format!("{} = \\n\\x03foo\\x10\\x02\\x18\\x02 \\x01*\\x03bar", revision("\\x02")),
        "lease:".to_owned(),
        "members:".to_owned(),
    ];
    expected.extend(members);
    expected.extend(["members_removed:".to_owned(), "meta:".to_owned()]);
    expected.extend(meta);
    assert_eq!(file(&harness.views), expected);
}

#[test]
fn the_snapshot_file_lists_removed_members() {
    let mut harness = Harness::new();
    harness.apply_membership(&[(1, "http://a:1", false), (17, "http://b:1", false)]);
    harness.apply_membership(&[(1, "http://a:1", false)]);
    let lines = file(&harness.views);
    assert!(lines.contains(&"11 = removed".to_owned()), "{lines:?}");
}

#[test]
fn storages_before_3_6_have_no_storage_version() {
    let of = |version: &str| {
        let version = Version::parse(version).and_then(Version::of_storage);
        version.map(|version| version.to_string())
    };
    assert_eq!(of("3.7.0").as_deref(), Some("3.7.0"));
    assert_eq!(of("3.6.9").as_deref(), Some("3.6.0"));
    assert_eq!(of("4.0.0").as_deref(), Some("4.0.0"));
    for none in ["3.5.0", "3.0.0", "", "x", "3", "3.x.0"] {
        assert_eq!(of(none), None, "{none:?}");
    }
}

#[test]
fn the_hash_does_not_cover_the_raft_position() {
    let mut harness = Harness::new();
    set_version(&mut harness, "3.7.0");
    harness.put("foo", "bar");
    let before = hash(&harness.views);
    // This entry changes nothing but the applied index.
    set_version(&mut harness, "3.7.0");
    assert_eq!(hash(&harness.views), before);
    harness.put("foo", "bar2");
    assert_ne!(hash(&harness.views), before);
}

#[test]
fn all_buckets_are_read_at_the_same_moment() {
    let mut harness = Harness::new();
    harness.put("foo", "bar");
    let views = harness.views.clone();
    let (before, during) = views
        .buckets(|buckets| {
            let before = buckets.hash()?;
            let layout = buckets.measure()?;
            for _ in 0..3 {
                harness.put("foo", "bar2");
            }
            buckets.write(layout, &mut Vec::new())?;
            Ok::<_, Error>((before, buckets.hash()?))
        })
        .expect("the storage works");
    assert_eq!(before, during);
    assert_ne!(hash(&harness.views), before);
}

/// Has about 6 MB of rows, with all sizes from a few bytes to more than a run.
fn large_state() -> Harness {
    let mut harness = Harness::new();
    let sizes = [1, 100, 2100, 4000, 12_300, 12_300].into_iter().cycle().take(1000);
    for (size, byte) in sizes.chain([700_000, 5]).zip((0..=u8::MAX).cycle()) {
        let put =
            PutRequest { key: "k".into(), value: vec![byte; size].into(), ..Default::default() };
        harness.apply(InternalRaftRequest { put: Some(put), ..Default::default() }).expect("a put");
    }
    // A checkpoint closes the file, which then gets an index file. The last row is in none.
    let storage = &harness.views.storage;
    storage.checkpoint(&storage.scratch_directory("copy")).expect("a checkpoint");
    storage.internals().write_indexes().expect("the disk has room");
    harness.put("k", "last");
    harness
}

/// Calls a function with every write.
struct Sink<F>(F);

impl<F: FnMut(&[u8]) -> std::io::Result<()>> std::io::Write for Sink<F> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_large_state_gives_the_same_file_to_concurrent_exports() {
    let harness = large_state();
    let rows = harness.rows().into_iter().filter(|(table, ..)| *table == Table::Key);
    let rows =
        rows.map(|(_, key, value)| format!("{} = {}", key.escape_ascii(), value.escape_ascii()));
    let lines = file(&harness.views).into_iter().skip_while(|line| line != "key:").skip(1);
    assert!(lines.take_while(|line| line != "lease:").eq(rows));

    let layout = harness.views.buckets(|buckets| buckets.measure()).expect("the storage works");
    let write =
        |sink: &mut dyn std::io::Write| harness.views.buckets(|all| all.write(layout, sink));
    let mut too_small = vec![0; 1 << 20];
    write(&mut &mut too_small[..]).expect_err("it ends when the sink fails");
    let (mut first, mut concurrent) = (Vec::new(), Vec::new());
    let mut sink = Sink(|bytes: &[u8]| {
        if first.len() > 1 << 20 && concurrent.is_empty() {
            write(&mut concurrent).expect("the storage works");
        }
        first.write_all(bytes)
    });
    write(&mut sink).expect("the storage works");
    assert!(first == concurrent);
}

#[test]
fn a_file_in_parts_is_the_whole_file_of_one_moment() {
    for (keys, value_bytes) in [(3, 10), (400, 700), (12, 90_000)] {
        let mut harness = Harness::new();
        for number in 0..keys {
            let value = vec![b'v'; value_bytes + number].into();
            let put =
                Some(PutRequest { key: number.to_string().into(), value, ..Default::default() });
            harness.apply(InternalRaftRequest { put, ..Default::default() }).expect("a put");
            let id = number as i64 + 1;
            let lease_grant = Some(etcd_proto::etcdserverpb::LeaseGrantRequest { id, ttl: 60 });
            harness
                .apply(InternalRaftRequest { lease_grant, ..Default::default() })
                .expect("a lease");
        }
        let mut whole = Vec::new();
        harness.views.buckets(|it| it.write(it.measure()?, &mut whole)).expect("a file");
        let mut parts =
            crate::SnapshotParts::measure(&harness.views.storage, None).expect("a layout");
        let (mut joined, mut count) = (Vec::new(), 1);
        while !parts.write_next(50, &mut joined).expect("a part") {
            harness.put("later", "value");
            count += 1;
        }
        assert!(joined == whole && count > 1, "{keys} keys in {count} parts");
    }
}

#[test]
fn a_history_row_counts_only_at_the_index_of_its_snapshot() {
    let value = crate::HistoryRow { cluster: 1, history: 2 }.encode(9);
    let ids = |index| crate::HistoryRow::decode(&value, index).map(|it| (it.cluster, it.history));
    assert_eq!([ids(9), ids(10)], [Some((1, 2)), None]);
}
