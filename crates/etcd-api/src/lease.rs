//! The Lease service, and the expiry of leases.

pub(crate) mod waiting_keys;
pub(crate) mod leases;
mod owners;
mod fast_lane;
pub(crate) mod confirmations;
pub(crate) mod keep_alive_batcher;
pub(crate) mod leadership;
pub(crate) mod time_to_live;
pub(crate) mod renewal;
mod pending_commands;
pub(crate) mod expiry;
pub(crate) mod renewal_queue;
pub(crate) mod keep_alive_stream;
pub(crate) mod peer_service;
pub(crate) mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::expiry::Expiry;
use self::keep_alive_stream::KeepAliveHandler;
use self::leadership::LeaseLeader;
use self::leases::Leases;
use self::peer_service::LeaderService;
use self::renewal::Renewer;
use self::service::LeaseService;
use self::time_to_live::TtlReader;
use crate::components::Components;

/// The services of leases for clients and for other members, and their expiry.
pub(crate) struct LeaseServices {
    pub(crate) expiry: Arc<Expiry>,
    pub(crate) service: Arc<LeaseService>,
    pub(crate) peer_service: Arc<LeaderService>,
}

impl LeaseServices {
    pub(crate) fn new(member: &Components, leases: &Leases) -> LeaseServices {
        member.views.lessor.set_min_ttl(leases.min_ttl_seconds());
        let lease_leader = Arc::new(LeaseLeader {
            raft: member.raft.clone(),
            views: member.views.clone(),
            member_id: member.member_id,
            leases: leases.clone(),
            confirmations: Default::default(),
        });
        let expiry = Arc::new(Expiry {
            raft: member.raft.clone(),
            views: member.views.clone(),
            member_id: member.member_id,
            limits: member.limits.clone(),
            leases: leases.clone(),
            metrics: member.metrics.clone(),
            proposer: member.proposer.clone(),
            lease_leader: lease_leader.clone(),
        });
        let renewer = Arc::new(Renewer {
            views: member.views.clone(),
            limits: member.limits.clone(),
            leases: leases.clone(),
            batcher: Default::default(),
            stopping: member.stopping.clone(),
            leader_link: member.leader_link.clone(),
            lease_leader: lease_leader.clone(),
            expiry: expiry.clone(),
        });
        let ttl_reader = Arc::new(TtlReader {
            views: member.views.clone(),
            leader_link: member.leader_link.clone(),
            lease_leader: lease_leader.clone(),
        });
        let keep_alives = Arc::new(KeepAliveHandler {
            views: member.views.clone(),
            limits: member.limits.clone(),
            metrics: member.metrics.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            renewer: renewer.clone(),
        });
        let service = Arc::new(LeaseService {
            raft: member.raft.clone(),
            views: member.views.clone(),
            limits: member.limits.clone(),
            leases: leases.clone(),
            stopping: member.stopping.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            pipeline: member.pipeline.clone(),
            writer: member.writer.clone(),
            ttl_reader: ttl_reader.clone(),
            keep_alives: keep_alives.clone(),
        });
        let peer_service = Arc::new(LeaderService {
            admission: member.admission.clone(),
            leader_link: member.leader_link.clone(),
            ttl_reader: ttl_reader.clone(),
            renewer: renewer.clone(),
            encoding: Default::default(),
        });
        LeaseServices { expiry, service, peer_service }
    }
}
