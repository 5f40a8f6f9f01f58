//! The file `member/peers`, with which a member finds the others when its log and its state are unreadable.
//!
//! It has a line for each member, with the peer URLs separated by commas. It is only a hint, and is not synced.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_apply::Reply;
use etcd_membership::{Member, MemberId};
use etcd_raft::RaftInternals;
use futures_util::future::BoxFuture;

use crate::blocking::blocking;

const NAME: &str = "peers";

/// Keeps the file in the directory `member` up to date.
pub fn update(raft: RaftInternals<Reply>, member: PathBuf) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let path = member.join(NAME);
        loop {
            let members = raft.members();
            let text: String = members.iter().map(|it| it.peer_urls.join(",") + "\n").collect();
            let (path, has_others) = (path.clone(), members.len() > 1);
            let write = move || match fs::read(&path) {
                Ok(written) if written == text.as_bytes() => Ok(()),
                Err(_) if !has_others => Ok(()),
                _ => fs::write(&path, text),
            };
            if let Err(error) = blocking(write).await {
                tracing::warn!(%error, "failed to write the list of peers");
            }
            raft.members_changed(&members).await;
        }
    })
}

/// The members that the file in the directory `member` lists, without ids.
pub(crate) fn read(member: &Path) -> Vec<Member> {
    let text = fs::read_to_string(member.join(NAME)).unwrap_or_default();
    let urls = text.lines().map(|line| line.split(',').map(str::to_owned).collect());
    urls.map(|urls| Member::unstarted(MemberId(0), urls)).collect()
}
