//! Compresses the response to a request in gzip, as etcd does.

use std::io::Write as _;

use axum::http::{HeaderMap, HeaderValue, Response};
use bytes::{Buf as _, Bytes};
use etcd_budget::{Budget, Client, Counted, Pool, Reservation};
use etcd_proto::grpc_framing::{PREFIX_BYTES, announced_bytes};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream::try_unfold;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::Status;
use tonic::body::Body;

use crate::header_lookup::find_header;
use crate::response_body::ResponseBody;
use crate::unary_fast_path::ENCODING;

const GZIP: &str = "gzip";
/// A message up to this length needs no reservation: its call is counted.
const SMALL_BYTES: usize = 32 << 10;
/// The tables of the encoder.
const ENCODER_BYTES: usize = 400 << 10;

/// Whether the messages of a request are in gzip.
pub fn is_used(request: &HeaderMap) -> bool {
    find_header(request, ENCODING).is_some_and(|name| name == GZIP)
}

/// Compresses each message. Its length precedes it, so all of it must be in memory. A long one stays plain
/// unless `budget` has memory to spare.
pub fn compress(
    mut response: Response<ResponseBody>,
    budget: Budget,
    client: Client,
) -> Response<ResponseBody> {
    if response.headers().contains_key(Status::GRPC_STATUS) {
        return response;
    }
    response.headers_mut().insert(ENCODING, HeaderValue::from_static(GZIP));
    response.map(|body| {
        let compressor = Box::new(Compressor { body, budget, client, plain_bytes: 0 });
        let next = async |mut compressor: Box<Compressor>| {
            Ok::<_, Status>(compressor.next().await?.map(|frame| (frame, compressor)))
        };
        ResponseBody::uncounted(Body::new(StreamBody::new(try_unfold(compressor, next))))
    })
}

struct Compressor {
    /// Invariant: each message begins a frame, which has its whole prefix.
    body: ResponseBody,
    budget: Budget,
    client: Client,
    /// What is still to come of a message that stays plain.
    plain_bytes: usize,
}

impl Compressor {
    async fn next(&mut self) -> Result<Option<Frame<Bytes>>, Status> {
        let mut data = match self.body.frame().await.transpose()?.map(Frame::into_data) {
            Some(Ok(data)) => data,
            Some(Err(trailers)) => return Ok(Some(trailers)),
            None => return Ok(None),
        };
        if self.plain_bytes == 0 && !data.is_empty() {
            let len = announced_bytes(&data).expect("the frame begins a message");
            let mut memory = self.budget.reservation(Pool::Responses, self.client.clone());
            // The buffer may grow to twice its contents.
            if len > 0 && (len <= SMALL_BYTES || memory.try_spare(2 * len + ENCODER_BYTES)) {
                data.advance(PREFIX_BYTES);
                return Box::pin(self.compress_message(data, len, memory)).await;
            }
            self.plain_bytes = PREFIX_BYTES + len;
        }
        self.plain_bytes -= data.len();
        Ok(Some(Frame::data(data)))
    }

    /// Returns the message of `len` bytes that begins with `part`, or the status that cuts it short.
    async fn compress_message(
        &mut self,
        mut part: Bytes,
        mut len: usize,
        mut memory: Reservation,
    ) -> Result<Option<Frame<Bytes>>, Status> {
        let mut encoder = GzEncoder::new(vec![1; PREFIX_BYTES], Compression::fast());
        loop {
            encoder.write_all(&part)?;
            len -= part.len();
            if len == 0 {
                break;
            }
            // A part takes about a millisecond, for which the other calls of the connection wait.
            tokio::task::yield_now().await;
            part = match self.body.frame().await.transpose()? {
                Some(frame) if frame.is_data() => frame.into_data().unwrap_or_default(),
                end => return Ok(end),
            };
        }
        let mut data = encoder.finish()?;
        let len = u32::try_from(data.len() - PREFIX_BYTES).expect("a message has under 2 GiB");
        data[1..PREFIX_BYTES].copy_from_slice(&len.to_be_bytes());
        data.shrink_to_fit();
        memory.resize(memory.bytes().min(data.len()));
        Ok(Some(Frame::data(Bytes::from_owner(Counted { data, memory }))))
    }
}
