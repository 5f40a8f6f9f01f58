//! Carries calls between two members, in frames or over gRPC, and detects a broken stream.
//!
//! - A [`Connector`] opens a [`MessageStream`], and [`Attempts`] repeats that. [`FrameCodec`] writes and reads the frames.
//! - A [`PeerCall`] is a request. [`PendingCalls`] matches the responses to their calls.
//! - [`KeepAlive`] finds a silent stream, and [`MessageCounts`] one that has lost messages.
//! - [`ReverseCalls`] reaches a member on a stream that this member has accepted.
//!
//! Never in it: the meaning of a call, who may open a stream, a task, a type of openraft.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod framing;
mod message_stream;
mod attempts;
mod call;
mod pending_calls;
mod keep_alive;
mod message_counts;
mod reverse_calls;

pub use attempts::{Attempts, Opened};
pub use call::{CallError, CallResult, DEFERRABLE, PeerCall, ping_request};
pub use framing::{FrameCodec, MAX_MESSAGE_BYTES, UPGRADE};
pub use keep_alive::{Action, KeepAlive};
pub use message_counts::{LostMessages, MessageCounts};
pub use message_stream::{
    Connect, ConnectFramed, Connector, MessageSink, MessageStream, connect_framed,
};
pub use pending_calls::{BATCH_BYTES, PendingCalls, Stuck};
pub use reverse_calls::{REVERSE, ReverseCalls, ReverseReceiver, is_reverse};
