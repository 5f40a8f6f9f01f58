//! The storage quota: requests that need more space are rejected, and an alarm stops writes in the
//! whole cluster.

use std::sync::Arc;

use etcd_apply::{Alarms, Views};
use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, InternalRaftRequest};
use tokio::sync::Mutex;
use tokio::time::timeout_at;

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::proposal::proposer::Proposer;
use crate::{Error, Limits};

/// Raises an alarm whenever this member has applied a command that its quota has no space for. The
/// command may come from any member. Runs until it is dropped.
pub(crate) async fn raise_alarms(quota: Arc<QuotaAlarm>) {
    // The alarm of any member rejects the following commands.
    let is_active = |alarms: &Alarms| alarms.has(AlarmType::Nospace);
    loop {
        quota.views.quota.overrun().await;
        quota.raise_unless(is_active, quota.limits.own_deadline()).await;
    }
}

/// Raises the NOSPACE alarm.
pub(crate) struct QuotaAlarm {
    pub(crate) views: Views,
    pub(crate) member_id: MemberId,
    pub(crate) limits: Limits,
    /// Held while an alarm is proposed, so that this member does not propose it twice.
    pub(crate) raising: Arc<Mutex<()>>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) proposer: Arc<Proposer>,
}

impl QuotaAlarm {
    /// The error for a request that the quota has no space for. Raises an alarm, unless the caller's token is invalid.
    pub(crate) async fn refuse(&self, caller: &Caller, deadline: Deadline) -> Error {
        if self.authorizer.identify(caller, deadline).await.is_ok() {
            let own = self.nospace_alarm();
            let is_active = |alarms: &Alarms| alarms.iter().any(|active| active == own);
            self.raise_unless(is_active, deadline).await;
        }
        Error::NoSpace
    }

    /// Raises this member's alarm unless `is_active` finds one.
    async fn raise_unless(&self, is_active: impl Fn(&Alarms) -> bool, deadline: Deadline) {
        if is_active(&self.views.cluster().alarms) {
            return;
        }
        let Ok(_guard) = timeout_at(deadline.at, self.raising.lock()).await else { return };
        if is_active(&self.views.cluster().alarms) {
            return;
        }
        let AlarmMember { member_id, alarm } = self.nospace_alarm();
        tracing::warn!(
            quota_size_bytes = self.views.quota.limit_bytes(),
            "message exceeded backend quota; raising alarm"
        );
        let action = AlarmAction::Activate as i32;
        let alarm = Some(AlarmRequest { action, member_id, alarm });
        let command = InternalRaftRequest { alarm, ..Default::default() };
        if let Err(error) = self.proposer.propose(&command, deadline.begun_now()).await {
            tracing::warn!(%error, "failed to raise an alarm for the exceeded storage quota");
        }
    }

    fn nospace_alarm(&self) -> AlarmMember {
        AlarmMember { member_id: self.member_id.0, alarm: AlarmType::Nospace as i32 }
    }
}
