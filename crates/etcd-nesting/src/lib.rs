//! Decodes, visits, encodes and drops deeply nested txns without overflowing the stack.
//!
//! - [`decode_txn`] and [`decode_command`] decode requests and log entries without recursion.
//!   [`decode_parts`] decodes a command without memory for every kind of request.
//! - [`count_operations`] tells beforehand how large a txn becomes.
//! - [`Deep`] owns a nested message, and drops it without recursion. [`Deep::visit`] runs recursive
//!   code on a stack that is large enough; [`with_stack`] does so for code that consumes the
//!   message.
//! - [`encode`] encodes a message in linear time.
//!
//! Never in this crate: what a txn means.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod nested;
mod stack;
mod deep;
mod decode;
mod encode;
mod command;

pub use command::{CommandParts, decode_command, decode_parts};
pub use decode::{MAX_DEPTH, Malformed, count_operations, decode_txn};
pub use deep::Deep;
pub use encode::{Backwards, Encode, encode};
pub use nested::Nested;
pub use stack::with_stack;
