//! Protects a chain on a bucket that ignores conditional puts, where a deposed leader's upload can replace an object.
//!
//! There a leader has a quorum confirm each upload before it makes the next. So the next leader lists all but one of its
//! uploads, and that one can replace only the next leader's first: the [contested](super::context::Head::contested) one.
//! A base after it makes the later states independent of it.

use std::time::Duration;

use crate::Error;
use crate::backoff::Backoff;
use crate::format::builder::Sealed;
use crate::write::context::Context;

/// Puts an uploaded object again. Returns whether the bucket has refused that for its name.
pub(super) async fn is_refused_twice(context: &Context, object: &Sealed) -> bool {
    let result = context.archive.bucket.create(object).await;
    if result.is_ok() {
        tracing::warn!("the bucket ignores conditional puts, so each new leader uploads a base");
    }
    matches!(result, Err(Error::Conflict))
}

/// Waits for a quorum, and fails if this member does not lead it.
pub(super) async fn confirm_leadership(context: &Context) -> Result<(), Error> {
    let consensus = &context.source.consensus;
    let mut backoff = Backoff::up_to(Duration::from_secs(1));
    while consensus.catch_up().await.is_err() {
        backoff.wait().await;
    }
    if consensus.is_leader() { Ok(()) } else { Err(Error::Conflict) }
}
