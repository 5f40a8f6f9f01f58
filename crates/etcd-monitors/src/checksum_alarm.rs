//! Keeps the alarm `CORRUPT` raised while the members have different data, and no majority agrees.

use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_proto::CHECKSUM_ALARM_ID;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use etcd_raft::{Agreement, RaftInternals};
use futures_util::future::BoxFuture;
use prost::Message as _;
use tokio::time::{Instant, sleep};

/// While this member leads, raises the alarm when its checksum is disputed, and disarms it when a majority agrees. Runs
/// until it is dropped.
pub fn monitor(
    raft: RaftInternals<Reply>,
    views: Views,
    timeout: Duration,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (member_id, alarm) = (CHECKSUM_ALARM_ID, AlarmType::Corrupt as i32);
        loop {
            sleep(raft.election_timeout()).await;
            let is_raised = views.cluster().alarms.iter().any(|it| it.member_id == member_id);
            if is_raised == raft.is_disputed() || !raft.status().is_leader() {
                continue;
            }
            let action = match raft.compare_checksums().await {
                Agreement::Disputed if !is_raised => AlarmAction::Activate,
                Agreement::Agreed if is_raised => AlarmAction::Deactivate,
                _ => continue,
            };
            tracing::warn!(?action, "changing the alarm CORRUPT for the checksums of the members");
            let alarm = Some(AlarmRequest { action: action as i32, member_id, alarm });
            let command = InternalRaftRequest { alarm, ..Default::default() }.encode_to_vec();
            if let Err(error) = raft.propose(command.into(), Instant::now() + timeout).await {
                tracing::warn!(%error, "the alarm could not be changed");
            }
        }
    })
}
