//! The errors of a member that cannot be rolled back by itself, with the commands that get it to etcd.
//!
//! Any half of the voters includes one that has all committed entries. So either the members that
//! are rolled back can elect a leader, or the most up-to-date of the others can be exported for all.

use std::path::Path;

use etcd_membership::{MemberId, Members};
use etcd_raft::Position;

use crate::{DataPaths, Error, EtcdVersion, files};

/// The member's log ends with entries that etcd's log cannot hold.
pub(super) fn amid_requests(
    paths: &DataPaths,
    member: MemberId,
    members: &Members,
    last: Position,
    version: EtcdVersion,
) -> Error {
    let mut export = format!("etcdutl export --data-dir {}", quote(&paths.data_dir));
    export.extend(paths.wal_dir.as_ref().map(|it| format!(" --wal-dir {}", quote(it))));
    // Without a final slash, so that the exports lie beside the directory.
    let data_dir = paths.data_dir.components().as_path();
    let exports = members.iter().map(|it| {
        let to = quote(&files::with_suffix(data_dir, &format!(".for-{}", it.id)));
        format!("  {export} --target-version {version} --member {} --to {to}\n", it.id)
    });
    let delivery = match paths.wal_dir {
        Some(_) => " There, run `etcdutl rollback` on it with the member's --wal-dir.",
        None => "",
    };
    let reason = format!(
        "the member stopped amid requests that etcd's log cannot hold. Its last entry has term {}, index {}.\n\
         Run `etcdutl rollback --dry-run` on all members.\n\
         If more than half of the voters can be rolled back, do that, {}.\n\
         Otherwise export all members from the voter whose last entry has the highest term, and then index. \
         An export from any other one LOSES ACKNOWLEDGED WRITES. Only if it is this member, run:\n{}\
         Copy each export to its member's host, in the place of the data directory.{delivery} Then start etcd {version}",
        last.term,
        last.index,
        replacement(member),
        exports.collect::<String>(),
    );
    Error::data(&paths.data_dir, reason)
}

/// The member was joining or rejoining.
pub(super) fn without_data(paths: &DataPaths, member: MemberId) -> Error {
    let reason = format!(
        "the member has not received its cluster's data. Export a directory for it from another \
         member, with `etcdutl export --member {member}`.\nOr roll the others back, {}",
        replacement(member)
    );
    Error::data(&paths.data_dir, reason)
}

fn replacement(member: MemberId) -> String {
    format!(
        "start etcd on those, and replace this member:\n  etcdctl member remove {member}\n  \
         etcdctl member add NAME --peer-urls URLS\n\
         Then start etcd here with an empty data directory, and the settings that `member add` prints"
    )
}

fn quote(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).expect("an open path has no NUL").into_owned()
}
