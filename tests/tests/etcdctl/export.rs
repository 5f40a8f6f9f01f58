//! `export` and `import` with any bytes, many keys, an archive and a proxy. The script `export.sh` checks their output.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Stdio};

use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::backup::Archive;
use etcd_tests::process::{command_without_etcd_env, kill_on_parent_exit, server_is_ours};
use etcd_tests::{Client, Etcdctl, Fixture, Member, random};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use crate::proxies::setup::{grpc_proxy, single};

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// What JSON, UTF-8, base64, ranges or editors treat specially.
const PIECES: [&[u8]; 17] = [
    b"\0",
    b"\xff",
    b"\"",
    b"\\",
    b"\n",
    b"\r\n",
    b" ",
    b"/",
    b"\x1b[2J",
    b"\\u0041",
    b"YQ==",
    b"\xed\xa0\x80",
    b"{\"end\":{\"prefix\":\"\"}}",
    "\u{feff}".as_bytes(),
    "\u{2028}".as_bytes(),
    "\u{202e}".as_bytes(),
    "é😀".as_bytes(),
];

pub(super) fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
}

pub(super) fn put_all(client: &Client, pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) {
    let mut puts = pairs.into_iter().peekable();
    while puts.peek().is_some() {
        let success = puts.by_ref().take(128).map(|(key, value)| {
            let put = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
            pb::RequestOp { request: Some(Request::RequestPut(put)) }
        });
        client
            .txn(pb::TxnRequest { success: success.collect(), ..Default::default() })
            .expect("a txn");
    }
}

/// Puts keys below `k/` whose values have this size, and returns the revision.
pub(super) fn fill(client: &Client, keys: usize, value_bytes: usize) -> i64 {
    put_all(client, (0..keys).map(|at| (format!("k/{at:07}").into(), vec![b'v'; value_bytes])));
    client.put("last", "").expect("a put")
}

pub(super) fn compact(client: &Client) -> i64 {
    let revision = client.put("last", "").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    revision
}

fn contents(member: &Member) -> Pairs {
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let kvs = member.client().range(all).expect("a range").kvs;
    kvs.into_iter().map(|kv| (kv.key.into(), kv.value.into())).collect()
}

fn any_bytes(rng: &mut StdRng, pieces: usize) -> Vec<u8> {
    let piece = |_| match rng.random_range(0..4) {
        0 => vec![rng.random()],
        _ => PIECES.choose(rng).expect("there are pieces").to_vec(),
    };
    (0..pieces).flat_map(piece).collect()
}

fn any_pairs(rng: &mut StdRng) -> Pairs {
    let keys = rng.random_range(1..300);
    let pair = |_| {
        let lengths = [rng.random_range(1..4), rng.random_range(0..6)];
        (any_bytes(rng, lengths[0]), any_bytes(rng, lengths[1]))
    };
    (0..keys).map(pair).collect()
}

/// Both members get random keys. A pruning import of one's export, in any order of its lines, makes the other equal.
fn any_bytes_are_carried(mut members: [&Member; 2]) {
    let mut rng = random::rng();
    for _ in 0..random::rounds(random::usual_or_full(6, 100)) {
        let [from, to] = members;
        members.iter().for_each(|member| put_all(&member.client(), any_pairs(&mut rng)));
        let export = etcdctl(from).succeed(&["export", "--prefix", ""]);
        let mut lines: Vec<_> = export.lines().collect();
        lines.shuffle(&mut rng);
        let output = etcdctl(to).run(&["import", "-", "--prune", "--yes"], &lines.join("\n"));
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(contents(to), contents(from));
        assert_eq!(lines.len(), contents(to).len() + 2);
        members.reverse();
    }
}

#[test]
fn any_bytes_survive_an_export_and_an_import() {
    let fixtures = [Fixture::new(), Fixture::new()];
    any_bytes_are_carried(fixtures.each_ref().map(|fixture| fixture.start(&[])).each_ref());
}

mod with_etcd {
    use etcd_tests::Release;

    use super::*;

    #[test]
    fn any_bytes_survive_in_both_directions() {
        let fixtures = [Fixture::new(), Fixture::new()];
        let mut etcd = fixtures[0].member(&[]);
        etcd.program = Some(Release::V3_7.server());
        etcd.start_serving();
        any_bytes_are_carried([&etcd, &fixtures[1].start(&[])]);
    }

    #[test]
    fn an_import_leaves_room_for_the_half_empty_pages_of_bbolt() {
        const QUOTA_BYTES: usize = 16 << 20;
        // Two such values take two pages.
        const VALUE_BYTES: usize = 2100;
        let quota = format!("--quota-backend-bytes={QUOTA_BYTES}");
        let import = |member: &Member, percent_of_quota: usize| {
            let value = "v".repeat(VALUE_BYTES);
            let keys = 0..QUOTA_BYTES * percent_of_quota / 100 / VALUE_BYTES;
            let lines = keys.map(|at| format!(r#"{{"key":"k/{at}","value":"{value}"}}"#));
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(&file, String::from_iter(lines)).expect("it has room");
            let path = file.path().to_string_lossy();
            let output = etcdctl(member).run(&["import", &path, "--yes"], "");
            member.client().put("other", "").expect("there is no alarm");
            output.status.success()
        };
        let fixtures = [Fixture::new(), Fixture::new()];
        let mut etcd = fixtures[0].member(&[&quota]);
        etcd.program = Some(Release::V3_7.server());
        etcd.start_serving();
        assert!(!import(&etcd, 60));
        assert!(import(&etcd, 40));
        assert!(!server_is_ours() || import(&fixtures[1].start(&[&quota]), 60));
    }
}

/// An export of `k/` that has begun, and waits for the reader of its output.
fn begin_export(member: &Member) -> (Child, BufReader<ChildStdout>) {
    let mut command = command_without_etcd_env(Etcdctl::ours().program());
    command.args(["export", "--prefix", "k/", "--endpoints", &member.client_url]);
    let mut child =
        kill_on_parent_exit(&command).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut output = BufReader::new(child.stdout.take().expect("the stream is piped"));
    output.fill_buf().expect("a pipe can be read");
    (child, output)
}

/// Compacts the member during an export that its buffers cannot hold. Returns the output, and whether it succeeded.
fn overtaken_export(member: &Member, before_compaction: impl FnOnce(i64)) -> (String, bool) {
    let client = member.client();
    let revision = fill(&client, 5000, 8000);
    let (mut child, mut output) = begin_export(member);
    client.delete_prefix("k/").expect("a deletion");
    before_compaction(revision + 1);
    compact(&client);
    let mut text = String::new();
    output.read_to_string(&mut text).expect("text");
    (text, child.wait().expect("it ends").success())
}

#[test]
fn an_export_that_a_compaction_cuts_short_has_no_closing_line() {
    let cluster = single();
    // A proxy has no RangeStream, so that the export reads pages.
    let proxy = grpc_proxy(&cluster, &[]);
    let (text, is_success) = overtaken_export(&proxy, |_| {});
    assert!(!is_success && text.ends_with("v\"}\n"), "{} lines", text.lines().count());
}

#[test]
fn an_export_that_a_compaction_overtakes_goes_on_in_the_archive() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    archive.configure(&mut member, "10ms");
    let client = member.start_serving();
    archive.wait_for(1);
    client.put("early", "1").expect("a put");
    let history = etcdctl(&member).succeed(&["history", "early"]);
    let time = history.split(", ").nth(1).expect("a time");
    client.put("early", "2").expect("a put");

    let (text, is_success) = overtaken_export(&member, |revision| drop(archive.wait_for(revision)));
    assert!(is_success && text.lines().count() == 5002, "{} lines", text.lines().count());
    let is_in_place =
        |(at, line): (usize, &str)| line.starts_with(&format!("{{\"key\":\"k/{at:07}\""));
    assert!(text.lines().skip(1).take(5000).enumerate().all(is_in_place));
    assert_eq!(
        etcdctl(&member).succeed(&["export", "--prefix", "", "--at", time]),
        "{\"begin\":{\"with_leases\":false}}\n\
         {\"key\":\"early\",\"value\":\"1\"}\n\
         {\"end\":{\"prefix\":\"\"}}\n"
    );
}

#[test]
fn a_million_keys_are_exported_in_constant_memory() {
    const KEYS: usize = 1_000_000;
    let fixture = Fixture::new();
    let member = fixture.start(&["--unsafe-no-fsync"]);
    fill(&member.client(), KEYS, 100);
    let (mut child, output) = begin_export(&member);
    let mut lines = output.lines();
    let mut peak_kib_after = |count: usize| -> usize {
        assert_eq!(lines.by_ref().take(count).count(), count);
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()));
        let status = status.expect("it waits for its reader");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak.and_then(|text| text.split_whitespace().next()?.parse().ok()).expect("a size")
    };
    let early = peak_kib_after(KEYS / 10);
    let late = peak_kib_after(KEYS * 89 / 100);
    // The keys in between have 100 MB.
    assert!(late < early + (16 << 10), "{early} KiB, and then {late} KiB");
    assert_eq!(lines.count(), KEYS / 100 + 2);
    assert!(child.wait().expect("it ends").success());
}
