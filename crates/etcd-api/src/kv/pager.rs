//! Reads the key-values of a response from storage, one page at a time.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use etcd_budget::Reservation;
use etcd_mvcc::{FrozenRange, field_bytes};
use futures_util::{Stream, stream};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::Error;
use crate::call::scope::Scope;

/// How much is read from storage at a time, unless one key-value is longer. No frame is longer.
const PAGE_BYTES: usize = 64 << 10;
/// The most frames that are read ahead of the transport.
const QUEUED_FRAMES: usize = 3;
/// The scattered records of a response are read in the first of these numbers of pages for which memory is spare. With
/// still more pages, hardly any records of a page would share a block.
const SCATTERED_PAGES: [usize; 2] = [4, 8];
/// The sizes of such pages. A larger one would keep other reads from its thread for seconds.
const SCATTERED_PAGE_BYTES: Range<usize> = QUEUED_FRAMES * PAGE_BYTES..128 << 20;
/// The memory of a paged range beside that of its keys.
const RANGE_BYTES: usize = 512;

/// A part of a message.
pub(crate) enum Piece {
    Encoded(Vec<u8>),
    /// Their keys lose the prefix of the keyspace.
    KeyValues(Box<FrozenRange>, Option<Arc<Scope>>),
}

impl Piece {
    pub(crate) fn key_values(range: FrozenRange, cut: Option<&Arc<Scope>>) -> Piece {
        Piece::KeyValues(Box::new(range), cut.cloned())
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Piece::Encoded(bytes) => bytes.len(),
            Piece::KeyValues(range, None) => range.bytes,
            Piece::KeyValues(range, Some(scope)) => scope.len_after_cut(range.bytes, range.keys),
        }
    }

    /// The most bytes that must go into one page together.
    fn longest_part(&self) -> usize {
        self.range().map_or(self.len(), |range| field_bytes(range.longest_bytes).min(range.bytes))
    }

    fn range(&self) -> Option<&FrozenRange> {
        match self {
            Piece::Encoded(_) => None,
            Piece::KeyValues(range, _) => Some(range),
        }
    }
}

/// The time of all reads so far, without the waits for the client. It is reported when this is dropped.
#[derive(Default)]
struct ReadTime {
    took: Duration,
    report: Option<Box<dyn FnOnce(Duration) + Send + Sync>>,
}

impl Drop for ReadTime {
    fn drop(&mut self) {
        if let Some(report) = self.report.take() {
            report(self.took);
        }
    }
}

/// The unsent part of a message, and its memory.
pub(crate) struct Pages {
    pieces: VecDeque<Piece>,
    /// More than [`PAGE_BYTES`] only for scattered records.
    page_bytes: usize,
    /// The length of `pieces` that is not read yet.
    unread: usize,
    /// The length of the later messages of its stream, which counts for the order of reads.
    pub(crate) later_bytes: usize,
    /// The key for whose rates the pages count.
    charged_key: Option<Bytes>,
    /// What is left of a page that is longer than a frame.
    page: Bytes,
    memory: Reservation,
    read_time: ReadTime,
}

impl Pages {
    /// Chooses the size of the pages, and resizes `memory` to what they need beside `unsent` bytes in send buffers.
    pub(crate) async fn reserve(
        pieces: VecDeque<Piece>,
        unsent: usize,
        memory: Reservation,
    ) -> Pages {
        let len: usize = pieces.iter().map(Piece::len).sum();
        let ranges = || pieces.iter().filter_map(Piece::range);
        let longest = ranges().map(|range| range.longest_bytes).max().unwrap_or(0);
        let lists: usize = ranges().map(|range| RANGE_BYTES + range.memory_bytes()).sum();
        // The transport holds up to three frames beside its buffers, and a long key-value has a page of its own.
        let needed = lists + unsent + len.min((QUEUED_FRAMES + 3) * PAGE_BYTES) + longest;
        let mut memory = memory.wait_for(needed).await;
        let scattered: usize =
            ranges().filter(|range| range.is_scattered()).map(|range| range.bytes).sum();
        let page_bytes = page_bytes(scattered, |large| {
            let filling = ranges().map(|range| range.filling_bytes(large)).max().unwrap_or(0);
            memory.try_spare(needed + large + filling)
        });
        let (page, read_time) = (Bytes::new(), ReadTime::default());
        Pages {
            pieces,
            page_bytes,
            unread: len,
            later_bytes: 0,
            charged_key: None,
            page,
            memory,
            read_time,
        }
    }

    /// Counts each page against the rates of the client and of `key` when it is read.
    pub(crate) fn charge_rates(&mut self, key: Bytes) {
        self.charged_key = Some(key);
    }

    /// Calls `report` with the time that the reads of all pages took, once the response has ended or is dropped.
    pub(crate) fn report_read_time(
        &mut self,
        report: impl FnOnce(Duration) + Send + Sync + 'static,
    ) {
        self.read_time.report = Some(Box::new(report));
    }

    /// The frames of the message, after the bytes of `head`.
    pub(crate) fn frames(mut self, head: Vec<u8>) -> impl Stream<Item = Result<Bytes, Error>> {
        self.unread += head.len();
        self.pieces.push_front(Piece::Encoded(head));
        let (queue, frames) = mpsc::channel(QUEUED_FRAMES);
        let reader = AbortOnDropHandle::new(tokio::spawn(self.read_all(queue)));
        stream::try_unfold((frames, reader), |(mut frames, reader)| async {
            match frames.recv().await {
                Some(frame) => Ok(Some((frame, (frames, reader)))),
                None => reader.await.map_err(|_| Error::Stopped)?.map(|_| None),
            }
        })
    }

    /// Refills the queue whenever it is down to one frame. Returns itself, so that its memory stays reserved until the
    /// queue is empty.
    async fn read_all(mut self, queue: mpsc::Sender<Bytes>) -> Result<Pages, Error> {
        let (budget, client) = (self.memory.budget().clone(), self.memory.client().clone());
        while !self.is_done() && queue.reserve_many(QUEUED_FRAMES - 1).await.is_ok() {
            if !self.page.is_empty() {
                self.queue_rest(&queue);
                continue;
            }
            let (is_large, queue) = (self.page_bytes > PAGE_BYTES, queue.clone());
            let unread = self.unread.saturating_add(self.later_bytes);
            // The thread owns the memory, as it goes on if the client leaves.
            let read = move || self.fill(&queue).map(|()| self);
            let read = match is_large {
                true => budget.read_large(&client, read).await,
                false => budget.read_page(unread, read).await,
            };
            self = read.ok_or(Error::Stopped)??;
        }
        Ok(self)
    }

    fn is_done(&self) -> bool {
        self.page.is_empty() && self.pieces.is_empty()
    }

    /// Reads pages until the queue is full, or another read needs the thread. So a fast client costs no switch of threads.
    fn fill(&mut self, queue: &mpsc::Sender<Bytes>) -> Result<(), Error> {
        let start = self.unread;
        while self.page.is_empty()
            && !self.pieces.is_empty()
            && let Ok(permit) = queue.try_reserve()
        {
            let page = self.read()?;
            if page.len() <= PAGE_BYTES {
                permit.send(page);
            } else {
                drop(permit);
                self.page = page;
                self.queue_rest(queue);
            }
            if start - self.unread >= QUEUED_FRAMES * PAGE_BYTES
                && self.memory.budget().has_waiting_reads()
            {
                break;
            }
        }
        Ok(())
    }

    /// Queues as much of a long page as there is room for.
    fn queue_rest(&mut self, queue: &mpsc::Sender<Bytes>) {
        while !self.page.is_empty()
            && let Ok(permit) = queue.try_reserve()
        {
            let frame = match self.page.len() > PAGE_BYTES {
                true => self.page.split_to(PAGE_BYTES),
                false => take(&mut self.page),
            };
            // A slice would keep the whole page while it waits in a send buffer.
            permit.send(Bytes::copy_from_slice(&frame));
        }
    }

    fn read(&mut self) -> Result<Bytes, Error> {
        let (started, bytes) = (Instant::now(), self.page_bytes);
        let mut page = BytesMut::with_capacity(self.unread.min(bytes));
        while let Some(piece) = self.pieces.front_mut() {
            if !page.is_empty() && piece.longest_part() > bytes.saturating_sub(page.len()) {
                break;
            }
            match piece {
                Piece::Encoded(encoded) => page.extend_from_slice(encoded),
                Piece::KeyValues(range, cut) => {
                    let start = page.len();
                    range.fill(&mut page, bytes)?;
                    if let Some(scope) = cut {
                        let len = scope.namespace.cut_fields(&mut page[start..])?;
                        page.truncate(start + len);
                    }
                    if !range.is_done() {
                        break;
                    }
                }
            }
            self.pieces.pop_front();
        }
        self.unread -= page.len();
        if let Some(key) = &self.charged_key {
            self.memory.budget().charge_large_response(self.memory.client(), key, page.len());
        }
        self.read_time.took += started.elapsed();
        Ok(page.freeze())
    }
}

/// The size of the pages of a response that has so many bytes of scattered records.
fn page_bytes(scattered: usize, mut has_room: impl FnMut(usize) -> bool) -> usize {
    let mut sizes = SCATTERED_PAGES.into_iter().map(|pages| scattered / pages);
    sizes.find(|size| SCATTERED_PAGE_BYTES.contains(size) && has_room(*size)).unwrap_or(PAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_list_takes_no_more_passes_over_the_files_while_memory_is_spare() {
        let passes =
            |mib: usize, spare| (mib << 20) / page_bytes(mib << 20, |it| it >> 20 <= spare);
        assert_eq!([passes(27, 100), passes(270, 100), passes(270, 40)], [4, 4, 8]);
        assert_eq!(page_bytes(270 << 20, |_| false), PAGE_BYTES);
        assert_eq!(page_bytes(8 << 30, |_| true), PAGE_BYTES);
    }
}
