//! etcd's gateway: [`TcpProxy`] forwards each TCP connection to a member that accepts it.
//!
//! Never in this crate: HTTP, gRPC.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod balancer;
mod tcp_proxy;

pub use tcp_proxy::TcpProxy;
