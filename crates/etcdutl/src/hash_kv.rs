//! The command `hashkv`.

use std::fs;

use etcd_cli::{Failure, Format, ParsedArgs};
use etcd_migration::KeyHistory;
use serde::Serialize;

use crate::arguments::{snapshot_source, warn_without_log};
use crate::report::{Report, render};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HashKv {
    hash: u32,
    hash_revision: i64,
    compact_revision: i64,
}

impl Report for HashKv {
    fn columns(&self) -> Vec<(&'static str, String)> {
        vec![
            ("hash", self.hash.to_string()),
            ("hash revision", self.hash_revision.to_string()),
            ("compact revision", self.compact_revision.to_string()),
        ]
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Hash", self.hash.to_string()),
            ("Hash revision", self.hash_revision.to_string()),
            ("Compact revision", self.compact_revision.to_string()),
        ]
    }
}

/// Hashes the changes of all keys up to a revision.
pub(crate) fn hash_kv(parsed: &ParsedArgs) -> Result<String, Failure> {
    let format = Format::parse(&parsed.text("write-out"))?;
    let path = snapshot_source(&parsed.arguments[0]);
    fs::metadata(path).map_err(|error| Failure::io("stat", path, &error))?;
    warn_without_log(path);
    let history = KeyHistory::open(path, parsed.time_limit("timeout"))?;
    let requested = parsed.int("rev");
    if requested > 0 && requested < history.compact_revision {
        return Err(Failure::error("mvcc: required revision has been compacted"));
    }
    if requested > history.revision {
        return Err(Failure::error("mvcc: required revision is a future revision"));
    }
    let hash_revision = if requested == 0 { history.revision } else { requested };
    let hash = history.hash(hash_revision)?;
    render(format, &HashKv { hash, hash_revision, compact_revision: history.compact_revision })
}
