//! Asks all members: for their limits files before the first replicated limits, and for their rules before an upgrade.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::NEWEST_RULES;
use etcd_grpc::deadline::Deadline;
use etcd_input::printable;
use etcd_membership::Member;
use etcd_proto::etcdserverpb::limits_files_client::LimitsFilesClient;
use etcd_proto::etcdserverpb::limits_files_server::LimitsFiles;
use etcd_proto::etcdserverpb::{LimitsFileRequest, TenantLimits, TenantRules};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::components::Components;

/// The longest wait for a member's rules. Each `tenant apply` asks until the upgrade, also while a member is down.
const RULES_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves the other members.
pub(crate) struct LimitsFileService(pub(crate) Arc<Components>);

#[tonic::async_trait]
impl LimitsFiles for LimitsFileService {
    async fn read(
        &self,
        request: Request<LimitsFileRequest>,
    ) -> Result<Response<TenantLimits>, Status> {
        self.0.leader_link.check_cluster(&request)?;
        Ok(Response::new(self.0.views.tenants().limits()))
    }

    async fn newest_rules(
        &self,
        request: Request<LimitsFileRequest>,
    ) -> Result<Response<TenantRules>, Status> {
        self.0.leader_link.check_cluster(&request)?;
        Ok(Response::new(TenantRules { rules: NEWEST_RULES }))
    }
}

/// Checks that all members, also learners, can apply the newest rules of this one.
pub(super) async fn check_all_upgraded(own: &Components, deadline: Deadline) -> Result<(), Status> {
    let until = halfway_to(deadline).min(Instant::now() + RULES_TIMEOUT);
    let cluster = own.views.cluster();
    let others = cluster.members.iter().filter(|member| member.id != own.member_id);
    let obstacles = join_all(others.map(|member| obstacle_to_upgrade(own, member, until))).await;
    let obstacles = Vec::from_iter(obstacles.into_iter().flatten());
    if obstacles.is_empty() {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "etcdserver: the new rules of tenants need all members, but {}",
        obstacles.join(", and ")
    )))
}

async fn obstacle_to_upgrade(own: &Components, member: &Member, until: Instant) -> Option<String> {
    let request = own.leader_link.peer_request(LimitsFileRequest {});
    let call = async { connect(own, member)?.newest_rules(request).await };
    let rules = match timeout_at(until, call).await {
        Ok(Ok(response)) => response.into_inner().rules,
        Ok(Err(status)) if status.code() == Code::Unimplemented => 0,
        _ => return Some(format!("member {} does not answer", name(member))),
    };
    (rules < NEWEST_RULES).then(|| format!("member {} runs an earlier release", name(member)))
}

/// The entries of all members. Where they differ, those of this member count.
pub(super) async fn read_all(own: &Components, deadline: Deadline) -> Result<TenantLimits, Status> {
    let until = halfway_to(deadline);
    let cluster = own.views.cluster();
    let others = cluster.members.iter().filter(|member| member.id != own.member_id);
    let answers = join_all(others.map(|member| read(own, member, until))).await;
    let missing = Vec::from_iter(answers.iter().filter_map(|it| it.as_ref().err().cloned()));
    if !missing.is_empty() {
        return Err(Status::failed_precondition(format!(
            "etcdserver: the first limits need all members, but {}",
            missing.join(", and ")
        )));
    }
    let mut all = TenantLimits::default();
    for file in answers.into_iter().flatten().chain([own.views.tenants().limits()]) {
        all.users.splice(0..0, file.users);
        // The quotas are stored already, and an entry that has only those must not hide another member's rates.
        let rated = file.prefixes.into_iter();
        all.prefixes
            .splice(0..0, rated.filter(|it| it.requests_per_second > 0 || it.bytes_per_second > 0));
    }
    // The sort is stable, so the first entry of a name stays.
    all.users.sort_by(|one, other| one.name.cmp(&other.name));
    all.users.dedup_by(|one, other| one.name == other.name);
    all.prefixes.sort_by(|one, other| one.prefix.cmp(&other.prefix));
    all.prefixes.dedup_by(|one, other| one.prefix == other.prefix);
    Ok(all)
}

async fn read(own: &Components, member: &Member, until: Instant) -> Result<TenantLimits, String> {
    let request = own.leader_link.peer_request(LimitsFileRequest {});
    let call = async { connect(own, member)?.read(request).await };
    match timeout_at(until, call).await {
        Ok(Ok(limits)) => Ok(limits.into_inner()),
        _ => Err(format!("member {} does not answer", name(member))),
    }
}

/// The caller must get the names of silent members before its deadline.
fn halfway_to(deadline: Deadline) -> Instant {
    Instant::now() + deadline.at.saturating_duration_since(Instant::now()) / 2
}

fn connect(own: &Components, member: &Member) -> Result<LimitsFilesClient<Channel>, Status> {
    let channel = own.leader_link.connect(&member.peer_urls).map_err(Status::unavailable)?;
    Ok(LimitsFilesClient::new(channel))
}

fn name(member: &Member) -> String {
    match member.name.as_str() {
        "" => member.id.to_string(),
        name => printable(name),
    }
}
