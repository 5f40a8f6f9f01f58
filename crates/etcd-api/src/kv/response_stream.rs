//! A response message that is encoded as fast as its client reads, and the memory that it holds.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use etcd_budget::Reservation;
use etcd_grpc::unary_fast_path::check_len;
use etcd_mvcc::{FrozenRange, KeyValues, RangeResult};
use etcd_proto::etcdserverpb::RangeResponse;
use etcd_proto::grpc_framing::{PREFIX_BYTES, put_prefix};
use futures_util::future::Either;
use futures_util::{Stream, TryStreamExt as _, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;

use crate::Error;
use crate::admission::accounting::Admission;
use crate::call::caller::Caller;
use crate::call::response_header::Header;
use crate::call::scope::Scope;
use crate::kv::pager::{Pages, Piece};
use crate::kv::range_encoder::EncodedRangeResponse;

/// The field of `RangeStreamResponse` that has a `RangeResponse`.
const RANGE_RESPONSE: u32 = 1;

/// The response of a read.
pub(crate) enum ReadResponse<T> {
    /// It is encoded at once.
    Short(T),
    Long(Box<LongResponse>),
}

impl<T> ReadResponse<T> {
    /// Like [`Admission::record_response`] for this response. While all rate limits
    /// are high, each page is charged when it is read. If a whole list were charged at once, a few
    /// large ones would exceed even those limits.
    pub(crate) fn record_cost(
        &mut self,
        admission: &Admission,
        caller: &Caller,
        method: &str,
        key: &Bytes,
        request_bytes: usize,
        response_bytes: usize,
    ) {
        let bytes = request_bytes + response_bytes;
        if let ReadResponse::Long(response) = self
            && let LongResponse { contents: Reserved::Paged(pages), len, .. } = &mut **response
            && !admission.budget().has_low_rate()
        {
            pages.charge_rates(key.clone());
            admission.budget().charge_rates(&admission.client(caller), key, bytes - *len);
            return admission.record_usage(caller, method, key, bytes);
        }
        admission.record_response(caller, method, key, bytes, response_bytes);
    }
}

/// The contents of a message.
pub(crate) enum Contents {
    /// The key-values are in memory.
    Whole(EncodedRangeResponse),
    /// The key-values are on disk.
    Paged(VecDeque<Piece>),
}

impl Contents {
    /// A `RangeResponse`.
    pub(crate) fn range(
        header: Option<Header>,
        result: RangeResult<FrozenRange>,
        cut: Option<&Arc<Scope>>,
    ) -> Contents {
        Contents::Paged(range_pieces(header, result, cut).into())
    }
}

pub(crate) fn range_pieces(
    header: Option<Header>,
    result: RangeResult<FrozenRange>,
    cut: Option<&Arc<Scope>>,
) -> [Piece; 3] {
    let mut head = Vec::new();
    header.inspect(|header| header.put_field(&mut head));
    let tail = RangeResponse { more: result.more, count: result.count, ..RangeResponse::default() };
    [Piece::Encoded(head), Piece::key_values(result.kvs, cut), Piece::Encoded(tail.encode_to_vec())]
}

/// The key and the length of a field with a message.
pub(crate) fn field_start(field: u32, len: usize) -> Vec<u8> {
    let mut start = Vec::new();
    encode_key(field, WireType::LengthDelimited, &mut start);
    encode_varint(len as u64, &mut start);
    start
}

/// How much of a message of `len` bytes can wait in send buffers.
fn unsent_bytes(len: usize, memory: &Reservation) -> usize {
    len.min(2 * memory.budget().send_buffer_bytes())
}

/// [`Contents`] with their memory.
enum Reserved {
    Whole(EncodedRangeResponse, Reservation),
    Paged(Pages),
}

pub(crate) struct LongResponse {
    contents: Reserved,
    /// What comes between gRPC's prefix and the contents.
    wrapper: Vec<u8>,
    /// The length of the contents.
    pub(crate) len: usize,
}

impl LongResponse {
    /// Resizes `memory` to what the contents need while they are sent.
    pub(crate) async fn new(contents: Contents, memory: Reservation) -> Box<LongResponse> {
        let pieces = match contents {
            Contents::Whole(response) => return LongResponse::whole(response, memory),
            Contents::Paged(pieces) => pieces,
        };
        let len = pieces.iter().map(Piece::len).sum();
        let pages = Pages::reserve(pieces, unsent_bytes(len, &memory), memory).await;
        Box::new(LongResponse { contents: Reserved::Paged(pages), wrapper: Vec::new(), len })
    }

    /// Like [`LongResponse::new`]. Key-values that are in memory need not wait.
    pub(crate) fn whole(
        response: EncodedRangeResponse,
        mut memory: Reservation,
    ) -> Box<LongResponse> {
        let len = response.encoded_len();
        let chunks = match &response.kvs {
            KeyValues::Records(records) => records.len(),
            KeyValues::Fields(fields) => fields.chunks.len(),
        };
        memory.resize(len + chunks * size_of::<Bytes>() + unsent_bytes(len, &memory));
        LongResponse::reserved(response, memory)
    }

    /// A response whose memory is reserved already.
    pub(crate) fn reserved(
        response: EncodedRangeResponse,
        memory: Reservation,
    ) -> Box<LongResponse> {
        let (len, contents) = (response.encoded_len(), Reserved::Whole(response, memory));
        Box::new(LongResponse { contents, wrapper: Vec::new(), len })
    }

    /// The pages, if key-values are still to be read.
    pub(crate) fn pages(&mut self) -> Option<&mut Pages> {
        match &mut self.contents {
            Reserved::Whole(..) => None,
            Reserved::Paged(pages) => Some(pages),
        }
    }

    /// Makes a `RangeStreamResponse` of a `RangeResponse`. The stream has `later_bytes` after it.
    pub(crate) fn wrap_for_stream(&mut self, later_bytes: usize) {
        if let Reserved::Paged(pages) = &mut self.contents {
            pages.later_bytes = later_bytes;
        }
        self.wrapper = field_start(RANGE_RESPONSE, self.len);
    }

    /// The frames of the message, with gRPC's prefix.
    ///
    /// # Errors
    /// It is too long to be sent.
    pub(crate) fn frames(self) -> Result<impl Stream<Item = Result<Bytes, Status>>, Status> {
        let LongResponse { contents, wrapper, len } = self;
        check_len(wrapper.len() + len)?;
        let mut head = BytesMut::new();
        put_prefix(wrapper.len() + len, &mut head);
        head.extend_from_slice(&wrapper);
        Ok(match contents {
            Reserved::Whole(response, memory) => {
                let frames = response.into_frames(head).map(move |frame| {
                    let _held = &memory;
                    Ok(frame)
                });
                Either::Left(stream::iter(frames))
            }
            Reserved::Paged(pages) => {
                Either::Right(pages.frames(head.into()).map_err(Status::from))
            }
        })
    }

    /// The whole message, for the services of this member.
    pub(crate) async fn decode<M: Message + Default>(self) -> Result<M, Status> {
        let frames: Vec<Bytes> = self.frames()?.try_collect().await?;
        Ok(M::decode(Bytes::from(frames.concat()).slice(PREFIX_BYTES..)).map_err(Error::other)?)
    }
}
