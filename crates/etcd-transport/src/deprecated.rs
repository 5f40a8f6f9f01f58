//! Earlier names of public items.

use crate::ResponseFuture;

/// The earlier name of [`TlsInfo`](crate::TlsInfo).
#[deprecated(note = "renamed to `TlsInfo`")]
pub use crate::TlsInfo as TlsFacts;

/// The earlier name of [`RequestHandler`](crate::RequestHandler).
#[deprecated(note = "renamed to `RequestHandler`")]
pub use crate::listener::mux::RequestHandler as Answers;

/// The earlier name of [`ResponseFuture`].
#[deprecated(note = "renamed to `ResponseFuture`")]
pub type Answering = ResponseFuture;
