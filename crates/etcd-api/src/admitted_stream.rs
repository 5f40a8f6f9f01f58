//! Counts the requests of a Watch or LeaseKeepAlive stream against the budget.

use axum::body::HttpBody;
use axum::http::Request;
use bytes::Bytes;
use etcd_budget::{Client, Pool, Reservation};
use etcd_proto::grpc_framing::MessageCounter;
use etcd_transport::{Connection, read_ahead};
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::Status;
use tonic::body::Body;

use crate::admission::SMALL_BYTES;
use crate::admitted_body::largest_message;
use crate::caller::Caller;
use crate::{Api, Error};

/// Compressed messages need no reservation up to this estimate. A renewal or an ordinary watch request would
/// otherwise count a thousand times its size for as long as its stream is open.
const SMALL_COMPRESSED_BYTES: usize = 256 << 10;
/// A message is in the buffer, and decoded.
const COPIES: usize = 2;

/// Wraps a request of many messages.
pub(crate) fn admit<B>(api: &Api, request: Request<B>) -> Request<Body>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    // The JSON gateway reads ahead itself.
    let is_grpc = request.extensions().get::<Connection>().is_some();
    let is_compressed = request.headers().get("grpc-encoding").is_some_and(|it| it != "identity");
    let (budget, client) = (api.budget(), api.client(&Caller::peek(&request)));
    request.map(Body::new).map(|body| {
        let requests = Box::new(Requests {
            body: if is_grpc { read_ahead(body, budget, client.clone()) } else { body },
            counter: MessageCounter::default(),
            small: if is_compressed { SMALL_COMPRESSED_BYTES } else { SMALL_BYTES },
            limit: api.limits.max_message_bytes(),
            memory: budget.reservation(Pool::Streams, client.clone()),
            client,
        });
        Body::new(StreamBody::new(stream::try_unfold(requests, Requests::next)))
    })
}

struct Requests {
    body: Body,
    counter: MessageCounter,
    /// The largest message that needs no reservation.
    small: usize,
    limit: usize,
    /// The decoder's buffer, which keeps the size of the largest message for as long as the stream is open.
    memory: Reservation,
    client: Client,
}

impl Requests {
    async fn next(mut self: Box<Self>) -> Result<Option<(Frame<Bytes>, Box<Self>)>, Status> {
        let Some(frame) = self.body.frame().await.transpose()? else { return Ok(None) };
        let chunk = frame.data_ref().map_or(&[][..], |data| data);
        let largest = largest_message(&mut self.counter, chunk, self.limit);
        let bytes = COPIES * largest;
        if largest <= self.small || bytes <= self.memory.bytes() || self.memory.try_spare(bytes) {
            return Ok(Some((frame, self)));
        }
        self.body = Body::empty();
        let error = self.memory.budget().refuse(Pool::Streams, &self.client).await;
        Err(Error::from(error).into())
    }
}
