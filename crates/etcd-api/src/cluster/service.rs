//! The Cluster service.

use std::sync::Arc;

use etcd_apply::{Reply, Views};
use etcd_grpc::deadline::Deadline;
use etcd_membership::{Change, MemberId};
use etcd_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};
use etcd_raft::RaftInternals;
use tonic::{Request, Response, Status};

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::limits::NO_LIMIT;
use crate::call::read_index::make_linearizable;
use crate::call::response_header::ResponseHeaders;
use crate::cluster::member_changes::{MemberChanges, new_member};
use crate::cluster::promotion::Promoter;
use crate::{Error, Limits};

/// The revision in the headers of this service, as in etcd.
const NO_REVISION: i64 = 0;

/// Serves Cluster.
pub(crate) struct ClusterService {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) changes: Arc<MemberChanges>,
    pub(super) promoter: Arc<Promoter>,
}

impl ClusterService {
    /// The header of a response, and all members by ascending id.
    fn header_and_members(&self) -> (Option<ResponseHeader>, Vec<Member>) {
        let cluster = self.views.cluster();
        (Some(self.headers.header(NO_REVISION)), cluster.members.iter().map(to_proto).collect())
    }

    pub(crate) async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let deadline = Deadline::of(request.metadata(), self.limits.request_timeout);
        let (caller, request) = Caller::split(request);
        if request.linearizable {
            make_linearizable(&self.raft, deadline).await?;
        }
        self.authorizer.permit_any_user(&caller, deadline).await?;
        let (header, members) = self.header_and_members();
        Ok(Response::new(MemberListResponse { header, members }))
    }

    pub(crate) async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let deadline = deadline(&request);
        let (caller, request) = Caller::split(request);
        let member = new_member(&request.peer_urls, request.is_learner)?;
        self.authorizer.permit_admin(&caller, deadline).await?;
        self.changes.check_add(&member)?;
        self.changes.change_members(Change::Add(member.clone()), deadline).await?;
        let (header, members) = self.header_and_members();
        Ok(Response::new(MemberAddResponse { header, member: Some(to_proto(&member)), members }))
    }

    pub(crate) async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let deadline = deadline(&request);
        let (caller, request) = Caller::split(request);
        let id = MemberId(request.id);
        self.authorizer.permit_admin(&caller, deadline).await?;
        self.changes.check_remove(id)?;
        self.changes.change_members(Change::Remove(id), deadline).await?;
        let (header, mut members) = self.header_and_members();
        // A member that removes itself may not have applied the change.
        members.retain(|member| member.id != id.0);
        Ok(Response::new(MemberRemoveResponse { header, members }))
    }

    pub(crate) async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let deadline = deadline(&request);
        let (caller, request) = Caller::split(request);
        self.authorizer.permit_admin(&caller, deadline).await?;
        let id = MemberId(request.id);
        self.changes.check_update(id, &request.peer_urls)?;
        let urls = request.peer_urls.iter().map(|url| url.trim().to_owned());
        let change = Change::UpdatePeerUrls(id, urls.collect());
        self.changes.change_members(change, deadline).await?;
        let (header, members) = self.header_and_members();
        Ok(Response::new(MemberUpdateResponse { header, members }))
    }

    pub(crate) async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let deadline = deadline(&request);
        let (caller, request) = Caller::split(request);
        self.promoter.promote(&caller, MemberId(request.id), deadline).await?;
        let (header, members) = self.header_and_members();
        Ok(Response::new(MemberPromoteResponse { header, members }))
    }

    pub(crate) async fn member_add_auto_promote(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let deadline = deadline(&request);
        let (caller, request) = Caller::split(request);
        let member = new_member(&request.peer_urls, true)?;
        self.authorizer.permit_admin(&caller, deadline).await?;
        self.changes.check_add(&member)?;
        self.raft.add_auto_promoted(member.clone(), deadline.at).await.map_err(Error::from)?;
        let (header, members) = self.header_and_members();
        Ok(Response::new(MemberAddResponse { header, member: Some(to_proto(&member)), members }))
    }
}

/// The client's deadline. The member has no limit, since a change waits for a quorum.
fn deadline<T>(request: &Request<T>) -> Deadline {
    Deadline::of(request.metadata(), NO_LIMIT)
}

fn to_proto(member: &etcd_membership::Member) -> Member {
    Member {
        id: member.id.0,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}
