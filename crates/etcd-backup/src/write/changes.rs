//! Uploads the journal.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use etcd_journal::{Cursor, ReadEnd};
use etcd_mvcc::ClockJumps;
use etcd_proto::backuppb::{ChainEnd, Record};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{timeout, timeout_at};

use crate::catalog::Catalog;
use crate::format::builder::{ObjectBuilder, Sealed};
use crate::format::name::{Name, Sequence};
use crate::format::state::{HEARTBEAT_MICROS, TimelineState};
use crate::moment::{dated, instant_of, is_clock_set_back, known_time};
use crate::source::Found;
use crate::write::context::{Context, Head};
use crate::write::{expiry, late_uploads, rehearsal, retention};
use crate::{Error, Origin, now_micros};

/// A member that stops without a quorum must still have the time to upload its changes.
const LAST_HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(500);

/// Finds the chain to continue, or begins one. Also returns what it has listed before.
pub(crate) async fn find_head(context: &Arc<Context>) -> Result<(Head, Catalog), Error> {
    let Context { archive, source, status, .. } = &**context;
    source.consensus.check_state().await?;
    let mut found = source.find_timeline(archive).await?;
    if !source.consensus.is_leader() {
        return Err(Error::Conflict);
    }
    let differs = match &found.last {
        Some(last) => source.differs_from(last).await?,
        None => false,
    };
    if !differs {
        found = source.leave_if_foreign(archive, found).await?;
    }
    let Found { mut catalog, last, is_continuable, .. } = found;
    let is_continuable = is_continuable && !differs;
    let end = match last.as_ref().map(|last| last.authenticate(&archive.keys).map(|_| last.end())) {
        // A member without a key must not upload unencrypted data to an encrypted archive.
        Some(Err(error @ Error::WrongKey(_))) if archive.keys.current_id() == 0 => {
            return Err(error);
        }
        Some(Err(error)) => {
            tracing::error!(%error, "cannot continue the backup; give all members the same keys");
            None
        }
        Some(Ok(end)) if is_continuable => Some(end),
        Some(Ok(_)) | None => None,
    };
    context.adopt(&catalog, last.as_ref()).await;
    let earlier = last.as_ref().map_or(0, |it| it.state.differing_chain);
    status.timeline.lock().differing_chain = if differs { catalog.tail().chain } else { earlier };
    if differs {
        tracing::error!(
            "the last uploader of the backup had other data than this member; marking the states so \
             far as doubtful, and uploading a new base"
        );
    }
    let revision = source.last_point().await?.revision;
    let confirmed_micros = last.as_ref().map_or(0, |it| it.state.complete_micros);
    if let Some(last) = last.filter(|it| it.end_point().revision < revision && is_continuable) {
        status.count_lag_from(instant_of(last.complete_micros()));
    }
    let storage = source.journal.storage().clone();
    let origin = spawn_blocking(move || Origin::load(&storage)).await??;
    if let Some(origin) = Origin::parse(&origin).filter(|_| catalog.objects.is_empty()) {
        rehearsal::refuse(context, origin).await?;
    }
    status.timeline.lock().origin = origin;
    retention::update(&mut status.timeline.lock(), &context.schedule, &catalog, now_micros());
    let name = Name::upload(catalog.timeline, catalog.tail());
    let head = match end {
        Some(end) => Head { name, end, confirmed_micros, contested: Some(name.sequence.next()) },
        None => match begin_chain(context, name, 1).await {
            Err(error @ Error::Bucket(_)) => {
                // The bucket may be full.
                if !catalog.is_whole() {
                    catalog = archive.bucket.list(name.timeline).await?;
                }
                let _ = expiry::expire(context, &mut catalog).await;
                return Err(error);
            }
            head => head?,
        },
    };
    let (timeline, revision) = (name.timeline, head.point().revision);
    context.note_timeline(timeline).await;
    tracing::info!(%timeline, revision, "uploading changes to the backup archive");
    Ok((head, catalog))
}

/// Uploads changes until another process has written to the timeline, or the journal fails.
pub(crate) async fn upload_changes(
    context: &Arc<Context>,
    head: &watch::Sender<Head>,
) -> Result<Infallible, Error> {
    // A new leader begins with a heartbeat.
    let (mut recorded, mut written_micros) = (TimelineState::default(), 0);
    let mut is_bucket_conditional = None;
    loop {
        let (started, previous, shared) = (Instant::now(), *head.borrow(), Arc::clone(context));
        let complete_micros = heartbeat(context, written_micros).await;
        let state = context.status.timeline.lock().clone();
        let is_needed = complete_micros != 0 || state != recorded;
        // Readers take the time from the last upload, so one that only changes the state must repeat it.
        let next_micros = if is_needed && complete_micros == 0 {
            previous.confirmed_micros
        } else {
            complete_micros
        };
        let next_state = TimelineState { complete_micros: next_micros, ..state.clone() };
        let reading = spawn_blocking(move || next_upload(&shared, previous, next_state, is_needed));
        let (upload, end) = reading.await??;
        let has_written = upload.is_some() || end == ReadEnd::Gap;
        if let Some((object, next)) = upload {
            context.upload(&object, usize::MAX).await?;
            if is_bucket_conditional.is_none() {
                is_bucket_conditional =
                    Some(late_uploads::is_refused_twice(context, &object).await);
            }
            let contested = previous.contested.filter(|_| is_bucket_conditional == Some(false));
            let has_records = next.end.records > previous.end.records;
            let confirmed_micros = if has_records { 0 } else { next_micros };
            head.send_replace(Head { confirmed_micros, contested, ..next });
            recorded = state;
            if complete_micros != 0 || has_records {
                written_micros = now_micros();
            }
        }
        let current = *head.borrow();
        if end == ReadEnd::Gap {
            head.send_replace(begin_chain(context, current.name, usize::MAX).await?);
        }
        if end == ReadEnd::CaughtUp {
            context.status.caught_up(started, current.point().revision);
        }
        if has_written && is_bucket_conditional == Some(false) {
            late_uploads::confirm_leadership(context).await?;
        }
        if end != ReadEnd::Full {
            let next = started + context.schedule.interval;
            let _ = timeout_at(next.into(), context.upload_now.notified()).await;
        }
    }
}

/// If a heartbeat is due, the time that it confirms; otherwise zero. It tells an idle cluster from a
/// backup that has ended.
async fn heartbeat(context: &Context, written_micros: i64) -> i64 {
    let confirm = || context.source.consensus.complete_micros();
    let time = if context.is_stopping.swap(false, Ordering::Relaxed) {
        timeout(LAST_HEARTBEAT_TIMEOUT, confirm()).await.ok().flatten()
    } else if (now_micros() - written_micros).abs() >= HEARTBEAT_MICROS {
        confirm().await
    } else {
        None
    };
    time.unwrap_or(0)
}

/// Reads one object's worth of the journal. With `is_needed` there is an object without records, too.
/// Blocks.
fn next_upload(
    context: &Context,
    previous: Head,
    mut state: TimelineState,
    is_needed: bool,
) -> Result<(Option<(Sealed, Head)>, ReadEnd), Error> {
    let journal = &context.source.journal;
    journal.release(previous.point().revision);
    let name = Name::upload(previous.name.timeline, previous.name.sequence.next());
    let mut cursor = Cursor::new(previous.point(), previous.end.partial_records);
    let (mut builder, mut clock_resets) = (ObjectBuilder::default(), previous.end.clock_resets);
    let mut time = previous.point().time_micros;
    let read = journal.read(&mut cursor, |record, value| {
        let time_micros = known_time(record.time_micros);
        if is_clock_set_back(std::mem::replace(&mut time, time_micros), time_micros) {
            clock_resets += 1;
        }
        builder.push(Record { time_micros, ..record }, value);
        if builder.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    // A jump that no record follows gets into the next upload, since it changes the timeline's state.
    let jumps = ClockJumps::load(journal.storage())?;
    context.status.timeline.lock().add_clock_jumps(&jumps);
    state.add_clock_jumps(&jumps);
    if builder.records == 0 && !(is_needed && read == ReadEnd::CaughtUp) {
        return Ok((None, read));
    }
    if read != ReadEnd::CaughtUp {
        state.complete_micros = 0;
    }
    context.auth.record(journal.storage(), &mut state)?;
    state.checksum_digest = journal.checksum_digest(cursor.point.index)?;
    builder.state = TimelineState { checksum: context.source.consensus.checksum(), ..state };
    let end = ChainEnd {
        link: rand::random(),
        point: Some(dated(cursor.point)),
        partial_records: cursor.partial_records,
        records: previous.end.records + builder.records,
        bytes: previous.end.bytes + builder.plain_bytes,
        clock_resets,
    };
    let object = context.seal(builder, name, Some((previous.end, end)));
    Ok((Some((object, Head::new(name, end))), read))
}

/// Begins the chain after that of `last`, at the current state.
async fn begin_chain(context: &Arc<Context>, last: Name, attempts: usize) -> Result<Head, Error> {
    context.status.set_has_base(false);
    let point = dated(context.source.last_point().await?);
    let name = Name::upload(last.timeline, Sequence { chain: last.sequence.chain + 1, number: 0 });
    let end = ChainEnd { link: rand::random(), point: Some(point), ..ChainEnd::default() };
    let mut builder = ObjectBuilder::default();
    let mut state = context.status.timeline.lock().clone();
    let shared = Arc::clone(context);
    let reading = spawn_blocking(move || {
        let journal = &shared.source.journal;
        shared.auth.record(journal.storage(), &mut state)?;
        state.checksum_digest = journal.checksum_digest(point.index)?;
        Ok::<_, Error>(state)
    });
    builder.state = reading.await??;
    builder.state.checksum = context.source.consensus.checksum();
    // Each start of a copy leaves a gap, which is no fault that anybody could mend.
    let is_start_of_copy = context.source.consensus.is_copy() && context.status.revision.get() == 0;
    let reports_gap = last.sequence.chain > 0 && !is_start_of_copy;
    if reports_gap {
        builder.state.gap_micros = now_micros();
    }
    let object = context.seal(builder, name, Some((end, end)));
    context.upload(&object, attempts).await?;
    if reports_gap {
        context.status.count_gap();
        let revision = point.revision;
        tracing::warn!(revision, "the backup has a gap before this revision; a new base follows");
    }
    Ok(Head::new(name, end))
}
