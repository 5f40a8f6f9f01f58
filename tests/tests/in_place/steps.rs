//! What the tests of `etcdutl member` share.

use etcd_tests::operator::{command, succeed};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Member};
use std::path::Path;
use std::process::Command;

/// `etcdutl member` with these words, and the member's flags.
pub(super) fn on(member: &Member, words: &str) -> Command {
    let mut command = command(&format!("member {words} --"));
    command.args(&member.arguments);
    command
}

pub(crate) fn put(member: &Member, key: &str) {
    eventually("a put", || member.client().put(key, "").ok());
}

/// All keys, with spaces between them.
pub(crate) fn keys(client: &Client) -> String {
    let stored = eventually("a read", || client.get_prefix("k").ok());
    Vec::from_iter(stored.iter().map(|it| String::from_utf8_lossy(&it.key))).join(" ")
}

/// The hash of the keys that a restore of a data directory gives.
pub(super) fn hash(data_dir: &Path) -> String {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let restored = scratch.path().join("data");
    succeed(command("snapshot restore").arg(data_dir).arg("--data-dir").arg(&restored));
    succeed(command("hashkv").arg(restored))
}
