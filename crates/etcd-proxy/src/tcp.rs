//! etcd's gateway: [`TcpProxy`] forwards each TCP connection to a member that accepts it.

mod balancer;
mod tcp_proxy;

pub use tcp_proxy::TcpProxy;
