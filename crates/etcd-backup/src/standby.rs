//! What a follower does: it checks that it could continue the archive, and that the leader writes it.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::Error;
use crate::backoff::Backoff;
use crate::format::object::Object;
use crate::format::state::{retention_micros, retention_text};
use crate::moment::instant_of;
use crate::source::Found;
use crate::write::context::Context;

/// The leader gets this time, beyond the interval, to upload a change.
const UPLOAD_TIME: Duration = Duration::from_secs(3);
const WRITE_CHECK_INTERVAL: Duration = Duration::from_hours(24);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

pub(crate) async fn run(context: &Context) -> Infallible {
    let mut standby = Standby { context, awaited: None, write_checked: None };
    let mut backoff = Backoff::up_to(MAX_BACKOFF);
    loop {
        let outcome = standby.check().await;
        // The lack of a leader is no fault of the backup.
        if !matches!(outcome, Err(Error::Unavailable(_))) {
            context.status.set_outcome(outcome.as_ref().err());
        }
        if let Ok(Some(pause)) = outcome {
            backoff = Backoff::up_to(MAX_BACKOFF);
            sleep(pause).await;
        } else {
            backoff.wait().await;
        }
    }
}

struct Standby<'s> {
    context: &'s Context,
    /// A revision that the archive must reach, and when this member had it.
    awaited: Option<(i64, Instant)>,
    write_checked: Option<Instant>,
}

impl Standby<'_> {
    /// Returns the time until the next check, or `None` if the archive is behind.
    async fn check(&mut self) -> Result<Option<Duration>, Error> {
        let Context { archive, source, status, schedule, .. } = self.context;
        let current = (source.last_point().await?.revision, Instant::now());
        let (revision, since) = *self.awaited.get_or_insert(current);
        let wait = (schedule.interval + UPLOAD_TIME).saturating_sub(since.elapsed());
        // A lag from this member's time as the leader must end soon.
        sleep(if status.restorable_until().is_some() { wait.min(UPLOAD_TIME) } else { wait }).await;
        let Found { catalog, last, .. } = source.find_timeline(archive).await?;
        // If the timeline is too slow to list whole, only the leader looks for the base.
        let has_base = !catalog.is_whole() || catalog.base_for(catalog.tail()).is_some();
        let end = last.as_ref().filter(|_| has_base);
        let is_reached = end.is_some_and(|end| end.end_point().revision >= revision);
        if is_reached {
            self.awaited = None;
            status.clear_lag();
        } else {
            status.set_behind(since, end.map(|end| instant_of(end.complete_micros())));
        }
        self.context.adopt(&catalog, last.as_ref()).await;
        if let Some(last) = last {
            last.authenticate(&archive.keys)?;
            if is_reached {
                self.compare_settings(&last);
            }
        }
        if self.write_checked.is_none_or(|at| at.elapsed() >= WRITE_CHECK_INTERVAL) {
            archive.bucket.check_writable().await?;
            self.write_checked = Some(Instant::now());
        }
        Ok(is_reached.then(|| catalog.listing_interval()))
    }

    fn compare_settings(&self, Object { header, state, .. }: &Object) {
        if header.key_id != self.context.archive.keys.current_id() {
            tracing::warn!("this member would encrypt the backup with another key than the leader");
        }
        let own = retention_micros(self.context.schedule.retention);
        let leaders = [state.shorter_retention_micros, state.retention_micros];
        if let Some(other) = leaders.into_iter().find(|it| *it != 0).filter(|it| *it != own) {
            let (own, leader) = (retention_text(own), retention_text(other));
            tracing::warn!(
                own,
                leader,
                "this member's --backup-retention differs from the leader's"
            );
        }
    }
}
