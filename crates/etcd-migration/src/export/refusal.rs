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
    let reason = format!(
        "the member stopped amid requests that etcd's log cannot hold. Its last entry has term {}, index {}.\n\
         Run `etcdutl rollback --dry-run` on all members that are not rolled back, and compare their last entries.\n\
         On the voter with the highest term, and then index, make a data directory for each member:\n{}\
         Copy each to its member's host, in the place of the data directory, and start etcd {version}.\n\
         But if more than half of the voters are rolled back already, {}",
        last.term,
        last.index,
        exports.collect::<String>(),
        replacement(member),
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
