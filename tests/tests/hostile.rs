//! Requests that no well-behaved client sends. Each gets etcd's response, or at least a clear one,
//! and the server keeps serving.
//!
//! The expected responses come from a real etcd, so the tests also pass against one. Where this
//! server differs, the case gives both responses and the reason.

mod case;
mod calls;
mod messages;
mod nesting;
mod streams;
