//! etcd's two proxies: the gateway in [`tcp`], and the gRPC proxy in [`grpc`]. [`config`] has their flags.
//!
//! Never in this crate: stored state, a decision about who may do what.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod config;
pub mod tcp;
pub mod grpc;
