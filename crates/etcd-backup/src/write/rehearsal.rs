//! Keeps a restored cluster out of the archive while the cluster that it was restored from goes on.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use crate::write::context::Context;
use crate::{Error, Origin, TimelineEnd};

/// The other cluster gets two intervals to upload a change, and at least this time.
const UPLOAD_TIME: Duration = Duration::from_secs(2);

/// Fails if another cluster still writes the timeline of `origin`. This restore is then a
/// rehearsal, and a timeline of its own would make every later restore ambiguous.
///
/// A recent upload is no proof, because the original may have failed just before a real restore. So
/// this waits briefly, and fails only if the timeline grows. It does not detect an idle original.
pub(crate) async fn refuse(context: &Context, origin: Origin) -> Result<(), Error> {
    let load = async || match TimelineEnd::load(&context.archive, origin.timeline).await {
        Err(error) if error.is_damage() => Ok(None),
        end => end,
    };
    let Some(before) = load().await?.filter(TimelineEnd::is_live) else { return Ok(()) };
    if !context.has_origin_grown.load(Relaxed) {
        sleep(UPLOAD_TIME.max(context.schedule.interval * 2)).await;
        if load().await?.is_none_or(|it| it.complete_micros == before.complete_micros) {
            return Ok(());
        }
        context.has_origin_grown.store(true, Relaxed);
    }
    Err(Error::Options(format!(
        "this cluster was restored from timeline {}, which another cluster still writes; it backs \
         nothing up until that one stops: give it a --backup-url of its own, or none",
        origin.timeline
    )))
}
