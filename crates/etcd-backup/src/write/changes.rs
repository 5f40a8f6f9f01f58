//! Uploads the journal.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Instant;

use etcd_journal::{Cursor, ReadEnd};
use etcd_proto::backuppb::{ChainEnd, Record};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use crate::Error;
use crate::format::builder::{ObjectBuilder, Sealed};
use crate::format::name::{Name, Sequence};
use crate::moment::{dated, is_clock_set_back, known_time};
use crate::write::context::{Context, Head};
use crate::write::expiry;

/// Finds the chain to continue, or begins one.
pub(crate) async fn find_head(context: &Arc<Context>) -> Result<Head, Error> {
    let (mut catalog, end) = context.source.find_timeline(&context.archive).await?;
    let name = Name::upload(catalog.timeline, catalog.tail());
    let head = match end {
        Some(end) => Head { name, end },
        None => match begin_chain(context, name, 1).await {
            Err(error @ Error::Bucket(_)) => {
                // The bucket may be full.
                let _ = expiry::expire(context, &mut catalog).await;
                return Err(error);
            }
            head => head?,
        },
    };
    let (timeline, revision) = (name.timeline, head.point().revision);
    tracing::info!(%timeline, revision, "uploading changes to the backup archive");
    Ok(head)
}

/// Uploads changes until another process has written to the timeline, or the journal fails.
pub(crate) async fn upload_changes(
    context: &Arc<Context>,
    head: &watch::Sender<Head>,
) -> Result<Infallible, Error> {
    loop {
        let (started, previous, shared) = (Instant::now(), *head.borrow(), Arc::clone(context));
        let (upload, end) = spawn_blocking(move || next_upload(&shared, previous)).await??;
        if let Some((object, next)) = upload {
            context.upload(&object, usize::MAX).await?;
            head.send_replace(next);
        }
        let current = *head.borrow();
        if end == ReadEnd::Gap {
            head.send_replace(begin_chain(context, current.name, usize::MAX).await?);
        }
        if end == ReadEnd::CaughtUp {
            context.status.caught_up(started, current.point().revision);
        }
        if end != ReadEnd::Full {
            let next = started + context.schedule.interval;
            let _ = timeout_at(next.into(), context.upload_now.notified()).await;
        }
    }
}

/// Reads one object's worth of the journal. Blocks.
fn next_upload(
    context: &Context,
    previous: Head,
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
    if builder.records == 0 {
        return Ok((None, read));
    }
    let end = ChainEnd {
        link: rand::random(),
        point: Some(dated(cursor.point)),
        partial_records: cursor.partial_records,
        records: previous.end.records + builder.records,
        bytes: previous.end.bytes + builder.plain_bytes,
        clock_resets,
    };
    let object = context.seal(builder, name, Some((previous.end, end)));
    Ok((Some((object, Head { name, end })), read))
}

/// Begins the chain after that of `last`, at the current state.
async fn begin_chain(context: &Arc<Context>, last: Name, attempts: usize) -> Result<Head, Error> {
    context.status.set_has_base(false);
    let journal = context.source.journal.clone();
    let point = dated(spawn_blocking(move || journal.last_point()).await??);
    let name = Name::upload(last.timeline, Sequence { chain: last.sequence.chain + 1, number: 0 });
    let end = ChainEnd { link: rand::random(), point: Some(point), ..ChainEnd::default() };
    let object = context.seal(ObjectBuilder::default(), name, Some((end, end)));
    context.upload(&object, attempts).await?;
    if context.archive.bucket.create(&object).await.is_ok() {
        tracing::warn!(
            "the bucket ignores conditional puts, so a change of leader can break the backup: \
             use one that honours If-None-Match"
        );
    }
    if last.sequence.chain > 0 {
        context.status.gaps.inc();
        let revision = point.revision;
        tracing::warn!(revision, "the backup has a gap before this revision; a new base follows");
    }
    Ok(Head { name, end })
}
