//! A store in which a test can find each value on disk, and damage it.

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{CompactionRequest, PutRequest, RequestOp, TxnRequest};
use etcd_tests::client::Consistency;
use etcd_tests::revision_files::{INDEX, ROWS, files};
use etcd_tests::{Client, Failure, Member};
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

pub(super) const KEYS: usize = 100;
/// The key whose value the tests damage.
pub(super) const VICTIM: &str = "k050";
/// Such values share a block, and large ones do not.
pub(super) const SMALL: usize = 200;
pub(super) const LARGE: usize = 12_000;

pub(super) fn put(key: &str, value: impl Into<bytes::Bytes>) -> RequestOp {
    let put = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn pairs(bytes: usize) -> impl Iterator<Item = (String, String)> {
    (0..KEYS).map(move |number| {
        (format!("k{number:03}"), format!("value of k{number:03}{:.<bytes$}", ""))
    })
}

/// Puts the keys, and a large one after them.
pub(super) fn fill(client: &Client, bytes: usize) {
    let success = pairs(bytes).map(|(key, value)| put(&key, value)).collect();
    client.txn(TxnRequest { success, ..TxnRequest::default() }).expect("a txn");
    client.put("padding", &"x".repeat(1 << 20)).expect("a put");
}

/// Removes the index files, as if the member had been killed under a heavy load.
pub(super) fn remove_indexes(member: &Member) {
    files(member, INDEX).into_values().for_each(|path| fs::remove_file(path).expect("a file"));
}

/// The file and an offset within the first value of the victim, in this server's data or etcd's.
pub(super) fn locate(member: &Member) -> (PathBuf, u64) {
    let mut paths =
        files(member, ROWS).into_values().chain([member.data_dir.join("member/snap/db")]);
    paths
        .find_map(|path| find(&path, &format!("value of {VICTIM}")).map(|at| (path, at + 50)))
        .expect("the value is in a file")
}

pub(super) fn find(path: &Path, text: &str) -> Option<u64> {
    let bytes = fs::read(path).ok()?;
    bytes.windows(text.len()).position(|it| it == text.as_bytes()).map(|at| at as u64)
}

pub(super) fn overwrite((path, offset): (PathBuf, u64), bytes: &[u8]) {
    let file = File::options().write(true).open(path).expect("a file");
    file.write_all_at(bytes, offset).expect("it can be written");
}

/// How many keys are served with their first value, and how many with another.
pub(super) fn served(client: &Client, bytes: usize) -> (usize, usize) {
    let found = pairs(bytes).filter_map(|(key, value)| {
        Some(client.get(&key, Consistency::Serializable).ok()??.value == value)
    });
    found.fold(
        (0, 0),
        |(right, wrong), is_right| if is_right { (right + 1, wrong) } else { (right, wrong + 1) },
    )
}

pub(super) fn compact(client: &Client) -> Result<(), Failure> {
    let revision = client.status()?.header.expect("a header").revision;
    client.compact(CompactionRequest { revision, physical: true })
}
