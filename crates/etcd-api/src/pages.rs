//! Reads the key-values of a response from storage, one page at a time.

use std::collections::VecDeque;
use std::mem::take;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use etcd_budget::Reservation;
use etcd_mvcc::FrozenRange;
use futures_util::future::Either;
use futures_util::{Stream, stream};
use tokio_util::task::AbortOnDropHandle;

use crate::Error;

/// How much is read from storage at a time while memory is tight, and otherwise.
pub(crate) const PAGE_BYTES: usize = 128 << 10;
const SPARE_PAGE_BYTES: usize = 768 << 10;
/// While memory is spare, the scattered records of a response are read in this many pages of at most this size.
const SCATTERED_PAGES: usize = 4;
const SCATTERED_PAGE_BYTES: usize = 32 << 20;
/// The memory of a paged range beside that of its keys.
pub(crate) const RANGE_BYTES: usize = 512;

/// A part of a message.
pub(crate) enum Piece {
    Encoded(Vec<u8>),
    KeyValues(Box<FrozenRange>),
}

impl Piece {
    pub(crate) fn len(&self) -> usize {
        match self {
            Piece::Encoded(bytes) => bytes.len(),
            Piece::KeyValues(range) => range.bytes,
        }
    }

    fn range(&self) -> Option<&FrozenRange> {
        match self {
            Piece::Encoded(_) => None,
            Piece::KeyValues(range) => Some(range),
        }
    }
}

/// How much is read at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PageSize {
    /// While memory is tight.
    Small,
    /// The next page is read before the client has taken the last one.
    ReadAhead,
    /// For scattered records, with this many bytes.
    Large(usize),
}

impl PageSize {
    /// A page ends with the first key-value that reaches this length.
    fn bytes(self) -> usize {
        match self {
            PageSize::Small => PAGE_BYTES,
            PageSize::ReadAhead => SPARE_PAGE_BYTES,
            PageSize::Large(bytes) => bytes,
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
    size: PageSize,
    /// What is allocated for a page.
    capacity: usize,
    /// What is left of the last page.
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
        // The next page is read while the end of the last one is sent.
        let needed = |page: usize| lists + unsent + len.min(2 * (page + longest));
        let mut memory = memory.wait_for(needed(PAGE_BYTES)).await;
        let scattered = ranges().filter(|range| range.is_scattered()).map(|range| range.bytes);
        let large = (scattered.sum::<usize>() / SCATTERED_PAGES).min(SCATTERED_PAGE_BYTES);
        let filling = ranges().map(|range| range.filling_bytes(large)).max().unwrap_or(0);
        // With spare memory, one more page is read ahead.
        let spare = needed(SPARE_PAGE_BYTES) + len.min(SPARE_PAGE_BYTES + longest);
        let size = if large > SPARE_PAGE_BYTES && memory.try_spare(spare + large + filling) {
            PageSize::Large(large)
        } else if memory.try_spare(spare) {
            PageSize::ReadAhead
        } else {
            PageSize::Small
        };
        let capacity = len.min(size.bytes() + longest) + RANGE_BYTES;
        Pages { pieces, size, capacity, page: Bytes::new(), memory, read_time: ReadTime::default() }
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
        self.pieces.push_front(Piece::Encoded(head));
        stream::try_unfold(Either::Left(self.loaded()), |next| async {
            let mut pages: Pages = next.await?;
            let Some(frame) = pages.take_frame() else { return Ok(None) };
            let next = match pages.size == PageSize::ReadAhead && !pages.pieces.is_empty() {
                true => {
                    let task = AbortOnDropHandle::new(tokio::spawn(pages.loaded()));
                    Either::Right(async { task.await.map_err(|_| Error::Stopped)? })
                }
                false => Either::Left(pages.loaded()),
            };
            Ok(Some((frame, next)))
        })
    }

    /// Reads the next page, unless something is left of the last one or the message has ended.
    async fn loaded(self) -> Result<Pages, Error> {
        match self.page.is_empty() && !self.pieces.is_empty() {
            true => self.read_on_thread().await,
            false => Ok(self),
        }
    }

    fn take_frame(&mut self) -> Option<Bytes> {
        let frame = match self.size {
            // A slice would keep the whole page while it waits in a send buffer.
            PageSize::Large(_) => {
                Bytes::copy_from_slice(&self.page.split_to(self.page.len().min(SPARE_PAGE_BYTES)))
            }
            PageSize::Small | PageSize::ReadAhead => take(&mut self.page),
        };
        (!frame.is_empty()).then_some(frame)
    }

    /// The thread owns the memory, as it goes on if the client leaves.
    async fn read_on_thread(mut self) -> Result<Pages, Error> {
        let budget = self.memory.budget().clone();
        let large_for =
            matches!(self.size, PageSize::Large(_)).then(|| self.memory.client().clone());
        let read = move || self.read().map(|()| self);
        let read = match large_for {
            Some(client) => budget.read_large(&client, read).await,
            None => budget.read(read).await,
        };
        read.ok_or(Error::Stopped)?
    }

    fn read(&mut self) -> Result<(), Error> {
        let (started, mut page) = (Instant::now(), BytesMut::with_capacity(self.capacity));
        while let Some(piece) = self.pieces.front_mut() {
            match piece {
                Piece::Encoded(encoded) => page.extend_from_slice(encoded),
                Piece::KeyValues(range) => {
                    range.fill(&mut page, self.size.bytes())?;
                    if !range.is_done() {
                        break;
                    }
                }
            }
            self.pieces.pop_front();
        }
        self.page = page.freeze();
        self.read_time.took += started.elapsed();
        Ok(())
    }
}
