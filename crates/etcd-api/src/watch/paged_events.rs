//! Encodes many or long events page by page, and reads their previous values as the client takes them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use etcd_budget::{Budget, Client, Counted, Pool, Reservation};
use etcd_grpc::unary_fast_path::check_len;
use etcd_mvcc::{FrozenVersions, Mvcc};
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::grpc_framing::put_prefix;
use etcd_watch::{Change, Changed, RESPONSE_BYTES};
use prost::Message as _;
use tonic::Status;

use crate::Error;
use crate::call::response_header::Header;
use crate::watch::encoder::{EventEncoder, FRAME_BYTES};

/// A page ends after the event that takes it to this length.
const PAGE_BYTES: usize = 64 << 10;
/// While memory is to spare, a response up to this length is one page. Each page waits for a thread, which takes
/// so long on a busy member that its watcher would fall behind.
const WHOLE_BYTES: usize = 4 << 20;
/// A response is read as one page only while at most `1 / WHOLE_DIVISOR` of the pool is in use,
/// because a stalled watcher keeps its page.
const WHOLE_DIVISOR: usize = 8;
/// Room for what precedes the events of a message.
const HEAD_BYTES: usize = 128;

/// What a watcher wants of a response.
pub(crate) struct Wanted {
    pub(crate) header: Header,
    /// The store, if events have previous values.
    pub(crate) previous: Option<Mvcc>,
    /// No previous value is read below this revision.
    pub(crate) floor: i64,
    /// Fragments have less than this length.
    pub(crate) max_bytes: Option<usize>,
    pub(crate) encoder: EventEncoder,
}

/// The revision at which a change has its previous value, unless that is below the floor of the watcher's keyspace.
pub(crate) fn previous_revision(change: &Change, floor: i64) -> Option<i64> {
    change.previous_revision().filter(|revision| *revision >= floor)
}

/// The unsent part of the responses with some changes, or of their fragments.
pub(crate) struct PagedEvents {
    changed: Changed,
    previous: Option<FrozenVersions>,
    encoder: EventEncoder,
    /// The index of the first event of each message, and what precedes that.
    heads: VecDeque<(usize, BytesMut)>,
    /// The index of the next event to encode, and the length from there on.
    next: usize,
    unread: usize,
    /// What is left of the last page.
    parts: VecDeque<Bytes>,
}

/// Events with their memory.
pub(crate) struct ReservedEvents {
    events: PagedEvents,
    memory: Arc<Reservation>,
}

impl ReservedEvents {
    /// Measures the events in the index, and waits for the memory of their pages.
    pub(crate) async fn new(
        changed: Changed,
        wanted: Wanted,
        budget: &Budget,
        client: &Client,
    ) -> Result<Box<ReservedEvents>, Status> {
        let mut memory = budget.reservation(Pool::Lists, client.clone());
        let send_buffer = budget.send_buffer_bytes();
        let measure = move || {
            let mut events = PagedEvents::measure(changed, &wanted)?;
            // The previous values are copied into the page.
            let page = events.unread + send_buffer;
            let budget = memory.budget();
            let has_share =
                budget.used(Pool::Lists) <= budget.capacity(Pool::Lists) / WHOLE_DIVISOR;
            if events.unread <= WHOLE_BYTES && has_share && memory.try_spare(page + events.unread) {
                events.read_page(WHOLE_BYTES)?;
                memory.resize(page);
            }
            Ok::<_, Status>((events, memory))
        };
        let (events, memory) = budget.read(measure).await.ok_or(Error::Stopped)??;
        if events.unread == 0 {
            return Ok(Box::new(ReservedEvents { events, memory: Arc::new(memory) }));
        }
        let longest = (0..events.changed.count()).filter_map(|at| events.previous_len(at)).max();
        let list = events.previous.as_ref().map_or(0, FrozenVersions::memory_bytes);
        // One page is read while the transport has the one before.
        let pages = 2 * (PAGE_BYTES + longest.unwrap_or(0)) + send_buffer;
        let memory = memory.wait_for(list + pages).await;
        Ok(Box::new(ReservedEvents { events, memory: Arc::new(memory) }))
    }

    pub(crate) fn count(&self) -> usize {
        self.events.changed.count()
    }

    /// The next bytes to send, and itself unless these are the last.
    pub(crate) async fn next(
        mut self: Box<Self>,
    ) -> Result<(Bytes, Option<Box<ReservedEvents>>), Error> {
        if self.events.parts.is_empty() {
            let (budget, unread) = (self.memory.budget().clone(), self.events.unread);
            let read =
                budget.read_page(unread, move || self.events.read_page(PAGE_BYTES).map(|()| self));
            self = read.await.ok_or(Error::Stopped)??;
        }
        let part = self.events.parts.pop_front().expect("a page has an event");
        let part = Bytes::from_owner(Counted { data: part, memory: Arc::clone(&self.memory) });
        let has_more = self.events.unread > 0 || !self.events.parts.is_empty();
        Ok((part, has_more.then_some(self)))
    }
}

impl PagedEvents {
    fn measure(changed: Changed, wanted: &Wanted) -> Result<PagedEvents, Status> {
        let versions =
            changed.iter().map(|it| Some((&it.kv.key[..], previous_revision(it, wanted.floor)?)));
        let previous = wanted.previous.as_ref().map(|mvcc| mvcc.reader().frozen_versions(versions));
        let (heads, parts) = Default::default();
        let encoder = wanted.encoder.clone();
        let mut events =
            PagedEvents { changed, previous, encoder, heads, next: 0, unread: 0, parts };
        let lens = Vec::from_iter(events.lens(0));
        events.unread = lens.iter().sum();
        for (response, revision) in responses(&events.changed, &lens) {
            let mut header = wanted.header;
            header.fields.revision = revision;
            let id = events.changed.id;
            let messages = fragments(header, id, &lens[response.clone()], wanted.max_bytes);
            for (number, (first, len)) in messages.iter().enumerate() {
                let fragment = number + 1 < messages.len();
                let fields = WatchResponse { watch_id: id, fragment, ..WatchResponse::default() };
                events.heads.push_back((response.start + first, head(header, &fields, *len)?));
            }
        }
        Ok(events)
    }

    /// The lengths of the events from `first` on.
    fn lens(&self, first: usize) -> impl Iterator<Item = usize> {
        let changes = self.changed.iter().skip(first).zip(first..);
        changes.map(|(change, index)| self.encoder.field_len(change, self.previous_len(index)))
    }

    /// The stored length of the previous key-value.
    fn previous_len(&self, index: usize) -> Option<usize> {
        self.previous.as_ref()?.len_at(index)
    }

    fn read_page(&mut self, page_bytes: usize) -> Result<(), Error> {
        let (first, mut end, mut bytes) = (self.next, self.next, 0);
        for len in self.lens(first) {
            (end, bytes) = (end + 1, bytes + len);
            if bytes >= page_bytes {
                break;
            }
        }
        let previous = self.previous.as_ref().map(|previous| previous.read(first..end));
        let mut previous = previous.transpose()?.into_iter().flatten();
        let mut page = BytesMut::with_capacity(bytes.min(page_bytes + FRAME_BYTES) + HEAD_BYTES);
        for (change, index) in self.changed.iter().skip(first).zip(first..end) {
            if let Some((_, head)) = self.heads.pop_front_if(|(at, _)| *at == index) {
                page.put_slice(&head);
            }
            put_event(
                &self.encoder,
                change,
                previous.next().flatten(),
                &mut page,
                &mut self.parts,
            )?;
        }
        self.parts.extend((!page.is_empty()).then(|| page.freeze()));
        (self.next, self.unread) = (end, self.unread - bytes);
        Ok(())
    }
}

/// Divides events of these lengths into responses, each with the last revision that it covers. The hub has
/// not counted previous values, and most gRPC clients refuse a message of over 4 MiB.
fn responses(changed: &Changed, lens: &[usize]) -> Vec<(Range<usize>, i64)> {
    let mut responses = Vec::new();
    let mut first = 0;
    let mut bytes = 0;
    let mut last_revision = 0;
    for (index, (change, len)) in changed.iter().zip(lens).enumerate() {
        let revision = change.kv.mod_revision;
        if bytes >= RESPONSE_BYTES && revision > last_revision {
            responses.push((first..index, revision - 1));
            first = index;
            bytes = 0;
        }
        bytes += len;
        last_revision = revision;
    }
    responses.push((first..lens.len(), changed.revision));
    responses
}

/// The index of the first event of each message of a response, and the length of its events. Fragments end
/// where those of etcd do.
fn fragments(
    header: Header,
    watch_id: i64,
    lens: &[usize],
    max_bytes: Option<usize>,
) -> Vec<(usize, usize)> {
    let header = Some(header.fields);
    let empty = |fragment| {
        WatchResponse { header, watch_id, fragment, ..WatchResponse::default() }.encoded_len()
    };
    let bytes = lens.iter().sum();
    let Some(max_bytes) = max_bytes.filter(|max| empty(false) + bytes >= *max) else {
        return vec![(0, bytes)];
    };
    let room = max_bytes.saturating_sub(empty(true));
    let mut messages = Vec::new();
    for (index, &len) in lens.iter().enumerate() {
        match messages.last_mut() {
            Some((_, bytes)) if *bytes + len < room => *bytes += len,
            _ => messages.push((index, len)),
        }
    }
    messages
}

/// What precedes the events of a message, which have `len` bytes.
fn head(header: Header, fields: &WatchResponse, len: usize) -> Result<BytesMut, Status> {
    let len = header.field_len() + fields.encoded_len() + len;
    check_len(len)?;
    let mut head = BytesMut::new();
    put_prefix(len, &mut head);
    header.put_field(&mut head);
    fields.encode_raw(&mut head);
    Ok(head)
}

/// Appends an event to `page`. A long record is not copied: it follows the page in `parts`.
fn put_event(
    encoder: &EventEncoder,
    change: &Change,
    previous: Option<Bytes>,
    page: &mut BytesMut,
    parts: &mut VecDeque<Bytes>,
) -> Result<(), Error> {
    let mut put =
        |record: &Bytes, rest: usize, page: &mut BytesMut| match record.len() > FRAME_BYTES {
            true => parts.extend([page.split().freeze(), record.slice(rest..)]),
            false => page.put_slice(&record[rest..]),
        };
    let rest = encoder.put_field_start(change, previous.as_ref().map(Bytes::len), page)?;
    put(&change.record, rest, page);
    if let Some(previous) = previous {
        let rest = encoder.put_previous_start(&previous, page)?;
        put(&previous, rest, page);
    }
    Ok(())
}
