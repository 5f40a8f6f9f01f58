//! The gRPC services that members offer each other.

use std::sync::Arc;

use axum::body::Body;
use axum::middleware::map_response;
use axum::response::Response;
use etcd_grpc::response_body::{Held, ResponseBody};
use etcd_grpc::unary_fast_path::MAX_SENT_BYTES;
use etcd_proto::etcdserverpb::limits_files_server::LimitsFilesServer;
use etcd_proto::leasepb::leader_server::LeaderServer;
use etcd_proto::leasepb::waiting_keys_server::WaitingKeysServer;
use etcd_proto::membershippb::promotion_server::PromotionServer;
use tonic::service::Routes;

use crate::cluster::ClusterServices;
use crate::components::Components;
use crate::concurrency::ConcurrencyServices;
use crate::lease::LeaseServices;
use crate::tenants::limits_files::LimitsFileService;

/// These requests never queue, so they must be small. The largest has a batch of lease ids.
const MAX_REQUEST_BYTES: usize = 128 << 10;

/// Adds these services to those of the peer listener.
pub(crate) fn add(
    routes: Routes,
    member: &Arc<Components>,
    lease: &LeaseServices,
    cluster: &ClusterServices,
    concurrency: &ConcurrencyServices,
) -> Routes {
    let leader = LeaderServer::from_arc(lease.peer_service.clone())
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_SENT_BYTES);
    let promotion = PromotionServer::from_arc(cluster.peer_service.clone())
        .max_decoding_message_size(MAX_REQUEST_BYTES);
    let waiting_keys = WaitingKeysServer::from_arc(concurrency.peer_service.clone())
        .max_decoding_message_size(MAX_REQUEST_BYTES);
    let routes = routes.add_service(leader).add_service(promotion).add_service(waiting_keys);
    let limits_files = LimitsFilesServer::new(LimitsFileService(member.clone()));
    let routes = routes.add_service(limits_files.max_decoding_message_size(MAX_REQUEST_BYTES));
    routes.into_axum_router().layer(map_response(hold_memory)).into()
}

/// Moves the reservation of a response into its body, which lives until it is sent.
async fn hold_memory(mut response: Response) -> Response {
    let Some(memory) = response.extensions_mut().remove::<Held>() else { return response };
    response.map(|body| {
        Body::new(ResponseBody::uncounted(tonic::body::Body::new(body)).holding(Some(memory)))
    })
}
