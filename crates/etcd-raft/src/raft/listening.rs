//! What the peer listeners need of a member.

use axum::Router;
use etcd_membership::MemberId;
use etcd_transport::PeerListener;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::{Raft, RaftInternals};
use crate::Tunnel;

impl<R: Send + 'static> Raft<R> {
    /// Serves the other members at `listener`, until [`Raft::shutdown`]. A program with further services on that port
    /// passes them to the listener itself, together with the two routes below.
    pub fn serve_peers(&self, listener: PeerListener) {
        let never = CancellationToken::new();
        let serving = listener.serve(self.peer_routes(), self.peer_upgrade_route(), never);
        self.shared.tasks.spawn(serving);
    }

    /// The gRPC service for the peer listeners.
    pub fn peer_routes(&self) -> Routes {
        self.shared.routes.clone()
    }

    /// The HTTP route on which other members switch to the framed protocol. Without it they use gRPC.
    pub fn peer_upgrade_route(&self) -> Router {
        self.shared.service.upgrade_route()
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// Serves the calls that other members make through a [`Tunnel`].
    pub fn serve_tunnels(&self, services: Routes) {
        self.shared.service.serve_tunnels(services);
    }

    /// A channel to the gRPC services of a member, if this one cannot dial it, but has a stream of that member.
    pub fn tunnel_to(&self, member: MemberId) -> Option<Tunnel> {
        self.shared.peers.reverse_only(member.0).map(Tunnel)
    }

    /// The thread of the consensus. The peer listeners should run there: then messages pass no other thread between
    /// the network and the log.
    pub fn thread(&self) -> &Handle {
        self.shared.tasks.consensus()
    }
}
