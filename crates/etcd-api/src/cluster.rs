//! The Cluster service.

pub(crate) mod reconfiguration;
pub(crate) mod member_changes;
pub(crate) mod promotion_client;
pub(crate) mod promotion;
pub(crate) mod peer_service;
pub(crate) mod service;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod promotion_tests;

use std::sync::Arc;

use self::member_changes::MemberChanges;
use self::peer_service::PromotionService;
use self::promotion::Promoter;
use self::promotion_client::PromotionForwarder;
use self::reconfiguration::Reconfiguration;
use self::service::ClusterService;
use crate::components::Components;

/// The services that change members, for clients and for other members.
pub(crate) struct ClusterServices {
    pub(crate) service: Arc<ClusterService>,
    pub(crate) peer_service: Arc<PromotionService>,
}

impl ClusterServices {
    pub(crate) fn new(member: &Components, reconfiguration: &Reconfiguration) -> ClusterServices {
        let changes = Arc::new(MemberChanges {
            raft: member.raft.clone(),
            views: member.views.clone(),
            member_id: member.member_id,
            reconfiguration: reconfiguration.clone(),
        });
        let forwarder = Arc::new(PromotionForwarder { leader_link: member.leader_link.clone() });
        let promoter = Arc::new(Promoter {
            raft: member.raft.clone(),
            views: member.views.clone(),
            limits: member.limits.clone(),
            reconfiguration: reconfiguration.clone(),
            metrics: member.metrics.clone(),
            authorizer: member.authorizer.clone(),
            leader_link: member.leader_link.clone(),
            changes: changes.clone(),
            forwarder: forwarder.clone(),
        });
        let service = Arc::new(ClusterService {
            raft: member.raft.clone(),
            views: member.views.clone(),
            limits: member.limits.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            changes: changes.clone(),
            promoter: promoter.clone(),
        });
        let peer_service =
            Arc::new(PromotionService { leader_link: member.leader_link.clone(), promoter });
        ClusterServices { service, peer_service }
    }
}
