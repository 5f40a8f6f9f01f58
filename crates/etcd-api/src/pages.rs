//! Reads the key-values of a response from storage, one page at a time.

use std::collections::VecDeque;
use std::mem::take;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use etcd_budget::{Cost, Pool, Reservation};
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
    /// While memory is tight. A page is larger if there is room for it when it is read.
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

/// A page that has memory of its own until it is sent.
struct ReservedPage {
    page: BytesMut,
    _memory: Reservation,
}

impl AsRef<[u8]> for ReservedPage {
    fn as_ref(&self) -> &[u8] {
        &self.page
    }
}

/// The unsent part of a message, and its memory.
pub(crate) struct Pages {
    pieces: VecDeque<Piece>,
    size: PageSize,
    /// The length of `pieces` that is not read yet.
    unread: usize,
    /// The length of the longest key-value.
    longest: usize,
    /// The key for whose rates the pages count.
    charged_key: Option<Bytes>,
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
        let (page, read_time) = (Bytes::new(), ReadTime::default());
        Pages { pieces, size, unread: len, longest, charged_key: None, page, memory, read_time }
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
        stream::try_unfold(Either::Left(self.loaded()), |next| async {
            let mut pages: Pages = next.await?;
            let Some(frame) = pages.take_frame() else { return Ok(None) };
            let next = match pages.reads_ahead() {
                true => {
                    let task = AbortOnDropHandle::new(tokio::spawn(pages.loaded()));
                    Either::Right(async { task.await.map_err(|_| Error::Stopped)? })
                }
                false => Either::Left(pages.loaded()),
            };
            Ok(Some((frame, next)))
        })
    }

    /// Reading ahead gains nothing while other reads wait, and its pages would leave the processor's cache.
    fn reads_ahead(&self) -> bool {
        self.size == PageSize::ReadAhead
            && !self.pieces.is_empty()
            && !self.memory.budget().has_waiting_reads()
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

    /// What is allocated for a page that ends at `bytes`.
    fn capacity(&self, bytes: usize) -> usize {
        self.unread.min(bytes + self.longest) + RANGE_BYTES
    }

    /// The memory for one larger page in place of a small one. Of many lists, most wait for a thread and hold no page.
    fn reserve_larger_page(&self) -> Option<Reservation> {
        let (budget, bytes) = (self.memory.budget(), self.capacity(SPARE_PAGE_BYTES));
        // Short reads need most of the pool, or they would queue behind these lists.
        let has_room = budget.used(Pool::Responses) + bytes <= budget.capacity(Pool::Responses) / 4;
        if self.size != PageSize::Small || self.unread <= PAGE_BYTES || !has_room {
            return None;
        }
        let mut memory = budget.reservation(Pool::Responses, self.memory.client().clone());
        memory.try_spare(bytes).then_some(memory)
    }

    fn read(&mut self) -> Result<(), Error> {
        let (started, larger) = (Instant::now(), self.reserve_larger_page());
        let bytes = if larger.is_some() { SPARE_PAGE_BYTES } else { self.size.bytes() };
        let mut page = BytesMut::with_capacity(self.capacity(bytes));
        while let Some(piece) = self.pieces.front_mut() {
            match piece {
                Piece::Encoded(encoded) => page.extend_from_slice(encoded),
                Piece::KeyValues(range) => {
                    range.fill(&mut page, bytes)?;
                    if !range.is_done() {
                        break;
                    }
                }
            }
            self.pieces.pop_front();
        }
        self.unread -= page.len();
        if let Some(key) = &self.charged_key {
            let cost = Cost { requests: 0, bytes: page.len() as u64 };
            self.memory.budget().charge_cost(self.memory.client(), key, cost);
        }
        self.page = match larger {
            Some(_memory) => Bytes::from_owner(ReservedPage { page, _memory }),
            None => page.freeze(),
        };
        self.read_time.took += started.elapsed();
        Ok(())
    }
}
