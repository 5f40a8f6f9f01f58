//! The response to Status.

use std::sync::Arc;

use etcd_apply::{Reply, Version, Views};
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmType, DowngradeInfo, StatusResponse};
use etcd_raft::RaftInternals;

use crate::Error;
use crate::call::response_header::ResponseHeaders;

/// What the status is read from.
pub(crate) struct StatusReporter {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) server_version: &'static str,
    pub(super) headers: Arc<ResponseHeaders>,
}

/// The current status of this member, from its local state only.
pub(crate) fn status(status_reporter: &StatusReporter) -> StatusResponse {
    let raft = status_reporter.raft.status();
    let applied = status_reporter.views.applied();
    let cluster = status_reporter.views.cluster();
    let sizes = status_reporter.views.storage.internals().database_sizes();
    let bytes = |size| i64::try_from(size).unwrap_or(i64::MAX);
    let no_leader = raft.leader.is_none().then(|| Error::NoLeader.to_string());
    let errors = no_leader.into_iter().chain(cluster.alarms.iter().map(|alarm| alarm_text(&alarm)));
    StatusResponse {
        header: Some(status_reporter.headers.header(status_reporter.views.mvcc.revision())),
        version: status_reporter.server_version.to_owned(),
        db_size: bytes(sizes.total),
        leader: raft.leader.map_or(0, |leader| leader.0),
        raft_index: raft.committed.max(applied.index),
        raft_term: applied.term,
        raft_applied_index: applied.index,
        errors: errors.collect(),
        db_size_in_use: bytes(sizes.in_use),
        is_learner: status_reporter.views.is_learner(status_reporter.member_id),
        storage_version: version_text(cluster.storage_version()),
        db_size_quota: status_reporter.views.quota.limit_bytes(),
        downgrade_info: Some(DowngradeInfo {
            enabled: cluster.downgrade.target.is_some(),
            target_version: version_text(cluster.downgrade.target),
        }),
    }
}

fn version_text(version: Option<Version>) -> String {
    version.map(|version| version.to_string()).unwrap_or_default()
}

/// An alarm in protobuf's text format, which omits zero fields.
fn alarm_text(alarm: &AlarmMember) -> String {
    let member = match alarm.member_id {
        0 => String::new(),
        id => format!("memberID:{id} "),
    };
    let name = match AlarmType::try_from(alarm.alarm) {
        Ok(known) => known.as_str_name().to_owned(),
        Err(_) => alarm.alarm.to_string(),
    };
    format!("{member}alarm:{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_has_protobufs_text_format() {
        let alarm = |member_id, alarm| alarm_text(&AlarmMember { member_id, alarm });
        assert_eq!(alarm(1234, AlarmType::Nospace as i32), "memberID:1234 alarm:NOSPACE");
        assert_eq!(alarm(0, AlarmType::Corrupt as i32), "alarm:CORRUPT");
        assert_eq!(alarm(7, 9), "memberID:7 alarm:9");
    }
}
