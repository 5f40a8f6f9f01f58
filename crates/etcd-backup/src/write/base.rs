//! Uploads the whole state.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Instant;

use etcd_proto::backuppb::ChainEnd;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;

use crate::Error;
use crate::format::builder::{ObjectBuilder, Sealed};
use crate::format::name::{Kind, Name};
use crate::moment::dated;
use crate::write::context::{Context, Head};

/// The state's old files stay on the disk while a base is uploaded, so a dead bucket must end it.
const ATTEMPTS: usize = 5;

/// Uploads the parts of a base, and then its manifest.
pub(crate) async fn upload_base(
    context: &Arc<Context>,
    head: &watch::Sender<Head>,
    id: u32,
) -> Result<(), Error> {
    let (started, begun, shared) = (Instant::now(), *head.borrow(), Arc::clone(context));
    let (sender, mut parts) = mpsc::channel(1);
    let reading = spawn_blocking(move || read_parts(&shared, begun, id, &sender));
    while let Some(part) = parts.recv().await {
        context.upload(&part, ATTEMPTS).await?;
    }
    let manifest = reading.await??;
    let end = manifest.header.end.unwrap_or_default();
    let point = end.point.unwrap_or_default();
    // The manifest waits until the chain has reached the base. Before that, a copy of this cluster
    // could continue the chain with other changes.
    context.upload_now.notify_one();
    drop(head.subscribe().wait_for(|head| head.point().index >= point.index).await);
    context.upload(&manifest, ATTEMPTS).await?;
    tracing::info!(
        revision = point.revision, size_bytes = end.bytes, took = ?started.elapsed(),
        "uploaded a base to the backup archive"
    );
    Ok(())
}

/// Sends the state in parts, and returns their manifest. Blocks.
fn read_parts(
    context: &Context,
    begun: Head,
    base: u32,
    sender: &mpsc::Sender<Sealed>,
) -> Result<Sealed, Error> {
    let (mut parts, mut end) = (0, ChainEnd::default());
    let mut send = |builder: ObjectBuilder| {
        let name = Name { kind: Kind::Part { base, number: parts }, ..begun.name };
        parts += 1;
        end.records += builder.records;
        end.bytes += builder.plain_bytes;
        let sent = sender.blocking_send(context.seal(builder, name, None));
        sent.map_err(|_| "its upload has ended")
    };
    let (mut builder, mut outcome) = (ObjectBuilder::default(), Ok(()));
    let point = context.source.journal.read_state(|record, value| {
        builder.push(record, value);
        if builder.is_full() {
            outcome = match context.source.needs_disk_space() {
                true => Err("the disk needs the room of the files that it reads"),
                false => send(std::mem::take(&mut builder)),
            };
        }
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let outcome = outcome.and_then(|()| send(builder));
    outcome.map_err(|reason| Error::Unavailable(format!("a base was given up: {reason}")))?;
    // The chain may have given this point a time already.
    let is_unchanged = point.index == begun.point().index;
    end.point = Some(if is_unchanged { begun.point() } else { dated(point) });
    let mut builder = ObjectBuilder::default();
    // On a quiet cluster, only this tells the age of the base.
    builder.state.complete_micros = if is_unchanged { begun.confirmed_micros } else { 0 };
    let name = Name { kind: Kind::Manifest { base, parts }, ..begun.name };
    Ok(context.seal(builder, name, Some((begun.end, end))))
}
