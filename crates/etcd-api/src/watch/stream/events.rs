//! Turns the changes of a watcher into responses, with the previous values and the fragments that it wants.

use std::mem::take;

use bytes::Bytes;
use etcd_budget::{Cost, Pool};
use etcd_grpc::response_body::Held;
use etcd_mvcc::Mvcc;
use etcd_watch::Changed;
use tonic::Status;

use super::{Progress, WatchCall, WatchOptions};
use crate::admission::accounting::SMALL_BYTES;
use crate::call::response_header::Header;
use crate::watch::encoder::{EncodedWatchResponse, EventEncoder, PrevKvs};
use crate::watch::paged_events::{ReservedEvents, Wanted, previous_revision};

/// The maximum number of previous values that are read on the task of the stream. More are paged.
const INLINE_PREVIOUS: usize = 64;
/// The memory of an event without its key-values. It also covers the bytes that encoding adds.
const EVENT_BYTES: usize = 256;
/// The most that events with previous values take unless they are paged. No fragment has to be shorter.
const INLINE_BYTES: usize = 500 << 10;
/// Events are recorded for the debug page in portions of this length.
const RECORDED_BYTES: usize = 1 << 20;

impl WatchCall {
    /// Records the bytes of events in portions of `RECORDED_BYTES`. Each portion is attributed to
    /// the key of its last event.
    pub(super) fn record_usage(&mut self, changed: &Changed) {
        for change in changed.iter() {
            self.unrecorded_bytes += change.record.len();
            if self.unrecorded_bytes >= RECORDED_BYTES {
                let cost = Cost { requests: 0, bytes: take(&mut self.unrecorded_bytes) as u64 };
                self.service.admission.budget().usage().record(
                    &self.client,
                    "Watch",
                    &change.kv.key,
                    cost,
                );
            }
        }
    }

    pub(super) async fn respond_with_events(
        &mut self,
        changed: Changed,
        leader: Option<u64>,
    ) -> Result<(), Status> {
        let (id, revision) = (changed.id, changed.revision);
        let Some(options) = self.watchers.get_mut(&id) else { return Ok(()) };
        if options.progress == Progress::Due {
            options.progress = Progress::Elided;
        }
        let header = Header { fields: self.service.headers.header(revision), leader };
        let WatchOptions { previous, fragments: fragmented, floor, .. } = *options;
        // Such a response has nothing to read or to split, and the hub has counted its memory.
        if !previous && (!fragmented || changed.count() == 1) {
            self.responses.push(EncodedWatchResponse::Changed(header, changed, None));
            return Ok(());
        }
        let mvcc = previous.then_some(&self.service.views.mvcc);
        if let Some(prev_kvs) = self.inline_prev_kvs(&changed, mvcc, floor) {
            self.responses.push(EncodedWatchResponse::Changed(header, changed, Some(prev_kvs)));
            return Ok(());
        }
        let max_bytes = fragmented.then(|| self.service.limits.max_message_bytes());
        let encoder = EventEncoder::new(self.caller.cut());
        let wanted = Wanted { header, previous: mvcc.cloned(), floor, max_bytes, encoder };
        let budget = self.service.admission.budget();
        self.paged =
            Some(Box::pin(ReservedEvents::new(changed, wanted, budget, &self.client)).await?);
        Ok(())
    }

    /// Reads the previous records of a few short events at once. Unless they are small, they need memory to spare.
    fn inline_prev_kvs(
        &self,
        changed: &Changed,
        mvcc: Option<&Mvcc>,
        floor: i64,
    ) -> Option<Box<PrevKvs>> {
        let count = Some(changed.count()).filter(|count| *count <= INLINE_PREVIOUS)?;
        let (mut previous, mut bytes) = (Vec::with_capacity(count), 0);
        for change in changed.iter() {
            let source = previous_revision(change, floor).and(mvcc);
            let record = source.and_then(|mvcc| change.previous_record(mvcc));
            bytes += EVENT_BYTES + change.record.len() + record.as_ref().map_or(0, Bytes::len);
            if bytes > INLINE_BYTES {
                return None;
            }
            previous.push(record);
        }
        if bytes <= SMALL_BYTES {
            return Some(Box::new(PrevKvs { previous, memory: None }));
        }
        let budget = self.service.admission.budget();
        let mut memory = budget.reservation(Pool::Responses, self.client.clone());
        // They are encoded into a buffer, too.
        let has_memory = memory.try_spare(2 * bytes);
        has_memory.then(|| Box::new(PrevKvs { previous, memory: Some(Held::new(memory)) }))
    }
}
