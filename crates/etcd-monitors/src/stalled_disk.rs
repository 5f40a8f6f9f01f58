//! A leader whose disk hangs hands over by itself, in etcd-raft. This module remains for programs that start it.

use etcd_apply::Reply;
use etcd_raft::Raft;

/// Does nothing. Runs until it is dropped.
#[deprecated(note = "etcd-raft hands over by itself")]
pub async fn monitor(raft: Raft<Reply>) {
    drop(raft);
    std::future::pending().await
}
