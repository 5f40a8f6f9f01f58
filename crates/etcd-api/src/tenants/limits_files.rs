//! Collects the limits files of all members for the first replicated limits.

use std::sync::Arc;

use etcd_grpc::deadline::Deadline;
use etcd_membership::Member;
use etcd_proto::etcdserverpb::limits_files_client::LimitsFilesClient;
use etcd_proto::etcdserverpb::limits_files_server::LimitsFiles;
use etcd_proto::etcdserverpb::{LimitsFileRequest, TenantLimits};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use crate::components::Components;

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
}

/// The entries of all members. Where they differ, those of this member count.
pub(super) async fn read_all(own: &Components, deadline: Deadline) -> Result<TenantLimits, Status> {
    // The caller must get the names of silent members before its deadline.
    let until = Instant::now() + deadline.at.saturating_duration_since(Instant::now()) / 2;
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
    let call = async {
        let channel = own.leader_link.connect(&member.peer_urls).map_err(Status::unavailable)?;
        LimitsFilesClient::new(channel)
            .read(own.leader_link.peer_request(LimitsFileRequest {}))
            .await
    };
    let name = match member.name.as_str() {
        "" => member.id.to_string(),
        name => name.escape_debug().to_string(),
    };
    match timeout_at(until, call).await {
        Ok(Ok(limits)) => Ok(limits.into_inner()),
        _ => Err(format!("member {name} does not answer")),
    }
}
