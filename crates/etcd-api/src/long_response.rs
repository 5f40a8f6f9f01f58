//! A response message that is encoded as fast as its client reads, and the memory that it holds.

use std::collections::VecDeque;
use std::mem::take;

use bytes::{Bytes, BytesMut};
use etcd_budget::Reservation;
use etcd_mvcc::{FrozenRange, KeyValues, RangeResult};
use etcd_proto::etcdserverpb::RangeResponse;
use etcd_proto::grpc_framing::{PREFIX_BYTES, put_prefix};
use futures_util::{Stream, TryStreamExt as _, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;

use crate::Error;
use crate::encoded_range_response::{EncodedRangeResponse, Frames};
use crate::leader_id::Header;
use crate::unary_fast_path::{check_len, respond_in_frames};

/// How much is read from storage at a time while memory is tight, and otherwise.
pub(crate) const PAGE_BYTES: usize = 128 << 10;
const SPARE_PAGE_BYTES: usize = 1 << 20;
/// Scattered records are read in at least this many pages while memory is spare, and each has at most this size.
const SCATTERED_PAGES: usize = 4;
const SCATTERED_PAGE_BYTES: usize = 32 << 20;
/// The memory of a paged range beside that of its keys.
pub(crate) const RANGE_BYTES: usize = 512;

/// The field of `RangeStreamResponse` that has a `RangeResponse`.
const RANGE_RESPONSE: u32 = 1;

/// The response of a read.
pub(crate) enum ReadResponse<T> {
    /// It is encoded at once.
    Short(T),
    Long(Box<LongResponse>),
}

/// The contents of a message.
pub(crate) enum Contents {
    /// The key-values are in memory.
    Whole(EncodedRangeResponse),
    /// The key-values are on disk.
    Paged(VecDeque<Piece>),
}

pub(crate) enum Piece {
    Encoded(Vec<u8>),
    KeyValues(Box<FrozenRange>),
}

impl Contents {
    /// A `RangeResponse`.
    pub(crate) fn range(header: Option<Header>, result: RangeResult<FrozenRange>) -> Contents {
        Contents::Paged(range_pieces(header, result).into())
    }

    fn len(&self) -> usize {
        match self {
            Contents::Whole(response) => response.encoded_len(),
            Contents::Paged(pieces) => pieces.iter().map(Piece::len).sum(),
        }
    }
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

pub(crate) fn range_pieces(header: Option<Header>, result: RangeResult<FrozenRange>) -> [Piece; 3] {
    let mut head = Vec::new();
    header.inspect(|header| header.put_field(&mut head));
    let tail = RangeResponse { more: result.more, count: result.count, ..RangeResponse::default() };
    [
        Piece::Encoded(head),
        Piece::KeyValues(Box::new(result.kvs)),
        Piece::Encoded(tail.encode_to_vec()),
    ]
}

/// The key and the length of a field with a message.
pub(crate) fn field_start(field: u32, len: usize) -> Vec<u8> {
    let mut start = Vec::new();
    encode_key(field, WireType::LengthDelimited, &mut start);
    encode_varint(len as u64, &mut start);
    start
}

/// The size of a page for the scattered ones of these ranges, and the other memory that its read takes.
fn scattered_page<'r>(ranges: impl Iterator<Item = &'r FrozenRange> + Clone) -> (usize, usize) {
    let scattered = ranges.clone().filter(|range| range.is_scattered()).map(|range| range.bytes);
    let page = (scattered.sum::<usize>() / SCATTERED_PAGES).min(SCATTERED_PAGE_BYTES);
    (page, ranges.map(|range| range.filling_bytes(page)).max().unwrap_or(0))
}

pub(crate) struct LongResponse {
    contents: Contents,
    /// What comes between gRPC's prefix and the contents.
    wrapper: Vec<u8>,
    page_bytes: usize,
    memory: Reservation,
    /// The length of the contents.
    pub(crate) len: usize,
}

impl LongResponse {
    /// Resizes `memory` to what the contents need while they are sent.
    pub(crate) async fn new(contents: Contents, mut memory: Reservation) -> Box<LongResponse> {
        let (len, mut page_bytes) = (contents.len(), PAGE_BYTES);
        let unsent = len.min(2 * memory.budget().send_buffer_bytes());
        match &contents {
            Contents::Whole(response) => {
                let chunks = match &response.kvs {
                    KeyValues::Records(records) => records.len(),
                    KeyValues::Fields(fields) => fields.chunks.len(),
                };
                memory.resize(len + chunks * size_of::<Bytes>() + unsent);
            }
            Contents::Paged(pieces) => {
                let ranges = || pieces.iter().filter_map(Piece::range);
                let longest = ranges().map(|range| range.longest_bytes).max().unwrap_or(0);
                let lists: usize = ranges().map(|range| RANGE_BYTES + range.memory_bytes()).sum();
                // The next page is read while the end of the last one is sent.
                let needed = |page: usize| lists + unsent + len.min(2 * (page + longest));
                memory = memory.wait_for(needed(PAGE_BYTES)).await;
                let (large, filling) = scattered_page(ranges());
                if large > SPARE_PAGE_BYTES
                    && memory.try_spare(needed(SPARE_PAGE_BYTES) + large + filling)
                {
                    page_bytes = large;
                } else if memory.try_spare(needed(SPARE_PAGE_BYTES)) {
                    page_bytes = SPARE_PAGE_BYTES;
                }
            }
        }
        Box::new(LongResponse { contents, wrapper: Vec::new(), page_bytes, memory, len })
    }

    /// A response whose memory is reserved already.
    pub(crate) fn reserved(
        response: EncodedRangeResponse,
        memory: Reservation,
    ) -> Box<LongResponse> {
        let (len, contents) = (response.encoded_len(), Contents::Whole(response));
        Box::new(LongResponse {
            contents,
            wrapper: Vec::new(),
            page_bytes: PAGE_BYTES,
            memory,
            len,
        })
    }

    /// The HTTP response of a unary call.
    pub(crate) fn respond(self) -> axum::http::Response<tonic::body::Body> {
        self.frames().map_or_else(Status::into_http, respond_in_frames)
    }

    /// Makes a `RangeStreamResponse` of a `RangeResponse`.
    pub(crate) fn wrap_for_stream(&mut self) {
        self.wrapper = field_start(RANGE_RESPONSE, self.len);
    }

    /// The frames of the message, with gRPC's prefix.
    ///
    /// # Errors
    /// It is too long to be sent.
    pub(crate) fn frames(self) -> Result<impl Stream<Item = Result<Bytes, Status>>, Status> {
        let LongResponse { contents, wrapper, page_bytes, memory, len } = self;
        check_len(wrapper.len() + len)?;
        let mut head = BytesMut::new();
        put_prefix(wrapper.len() + len, &mut head);
        head.extend_from_slice(&wrapper);
        let unsent = match contents {
            Contents::Whole(response) => Unsent::Whole(response.into_frames(head)),
            Contents::Paged(mut pieces) => {
                pieces.push_front(Piece::Encoded(head.into()));
                Unsent::Paged(Pages { pieces, page_bytes, rest: Bytes::new() })
            }
        };
        Ok(stream::try_unfold((unsent, memory), |(mut unsent, memory)| async move {
            let frame = match &mut unsent {
                Unsent::Whole(frames) => frames.next(),
                Unsent::Paged(pages) => pages.next_frame(&memory).await?,
            };
            Ok(frame.map(|frame| (frame, (unsent, memory))))
        }))
    }

    /// The whole message, for the services of this member.
    pub(crate) async fn decode<M: Message + Default>(self) -> Result<M, Status> {
        let frames: Vec<Bytes> = self.frames()?.try_collect().await?;
        Ok(M::decode(Bytes::from(frames.concat()).slice(PREFIX_BYTES..)).map_err(Error::other)?)
    }
}

enum Unsent {
    Whole(Frames),
    Paged(Pages),
}

struct Pages {
    pieces: VecDeque<Piece>,
    page_bytes: usize,
    /// The unsent part of a large page.
    rest: Bytes,
}

impl Pages {
    async fn next_frame(&mut self, memory: &Reservation) -> Result<Option<Bytes>, Error> {
        if self.rest.is_empty() {
            if self.pieces.is_empty() {
                return Ok(None);
            }
            self.rest = self.read_page(memory).await?;
        }
        if self.page_bytes <= SPARE_PAGE_BYTES {
            return Ok(Some(take(&mut self.rest)));
        }
        // A slice would keep the whole page while it waits in a send buffer.
        let frame = self.rest.split_to(self.rest.len().min(SPARE_PAGE_BYTES));
        Ok(Some(Bytes::copy_from_slice(&frame)))
    }

    async fn read_page(&mut self, memory: &Reservation) -> Result<Bytes, Error> {
        let (mut pieces, bytes) = (take(&mut self.pieces), self.page_bytes);
        let read = move || (page(&mut pieces, bytes), pieces);
        let read = match bytes > SPARE_PAGE_BYTES {
            true => memory.budget().read_large(memory.client(), read).await,
            false => memory.budget().read(read).await,
        };
        let page;
        (page, self.pieces) = read.ok_or(Error::Stopped)?;
        page
    }
}

/// Takes the next `bytes` or a little more.
fn page(pieces: &mut VecDeque<Piece>, bytes: usize) -> Result<Bytes, Error> {
    let mut page = BytesMut::new();
    while let Some(piece) = pieces.front_mut() {
        match piece {
            Piece::Encoded(encoded) => page.extend_from_slice(encoded),
            Piece::KeyValues(range) => {
                range.fill(&mut page, bytes)?;
                if !range.is_done() {
                    break;
                }
            }
        }
        pieces.pop_front();
    }
    Ok(page.freeze())
}
