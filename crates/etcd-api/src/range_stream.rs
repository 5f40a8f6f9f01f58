//! RangeStream: sends a long range in several messages, and adapts their size.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_apply::List;
use etcd_auth::Identity;
use etcd_mvcc::{Fields, KeyValues};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::{RangeRequest, RangeStreamResponse, ResponseHeader};
use etcd_spans::Step;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::adapters::Map;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::caller::Caller;
use crate::encoded_range_response::EncodedRangeResponse;
use crate::slow_read::SlowRead;
use crate::{Api, Error};

/// Key-values in the first message (etcd: 10).
const FIRST_KEYS: usize = 10;
/// The maximum number of messages that wait for a slow client.
const MESSAGE_QUEUE: usize = 2;

/// The responses of a call.
pub(crate) type Messages = ReceiverStream<Part>;

/// One message. Only the last one has a header, the count and `more`.
pub(crate) type Part = Result<EncodedRangeResponse, Status>;

/// The responses with decoded key-values.
pub(crate) type DecodedMessages = Map<Messages, fn(Part) -> Result<RangeStreamResponse, Status>>;

/// Decodes the key-values of each message.
pub(crate) fn decoded(messages: Messages) -> DecodedMessages {
    messages.map(|part| {
        let range_response = Some(part?.decode()?);
        Ok(RangeStreamResponse { range_response })
    })
}

/// Rejects sort orders and filters, which a stream in key order does not support.
pub(crate) fn check(request: &RangeRequest) -> Result<(), Error> {
    let is_key_order = request.sort_order == SortOrder::None as i32
        || (request.sort_order == SortOrder::Ascend as i32
            && request.sort_target == SortTarget::Key as i32);
    if !is_key_order {
        return Err(Error::CustomSortOrder);
    }
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters.iter().any(|filter| *filter != 0) {
        return Err(Error::RevisionFilter);
    }
    Ok(())
}

/// Reads the range as fast as the client takes the messages. Each message is read on a blocking
/// thread, and no thread waits for the client. The caller's rights are checked again before each
/// message.
pub(crate) fn start(
    api: Arc<Api>,
    request: RangeRequest,
    caller: Caller,
    identity: Identity,
    step: Option<Step>,
) -> Messages {
    let (sender, messages) = mpsc::channel(MESSAGE_QUEUE);
    tokio::spawn(async move {
        // The step ends with the stream.
        let _step = step;
        let mut parts = Parts::of(request);
        // An error means that the client has gone.
        while let Ok(permit) = sender.reserve().await {
            let reading = api.clone();
            let read = tokio::task::spawn_blocking(move || (parts.next(&reading), parts)).await;
            // The runtime shuts down, or the read has panicked, which is logged.
            let Ok((next, rest)) = read else { return };
            parts = rest;
            match next.and_then(|part| api.check_unchanged(&identity).map(|()| part)) {
                Ok((message, is_last)) => {
                    permit.send(Ok(message));
                    if !is_last {
                        continue;
                    }
                    if let Some(slow) = SlowRead::detect(&api, parts.took, &caller, &identity) {
                        slow.log_range(&parts.request, parts.keys, parts.bytes);
                    }
                }
                Err(error) => permit.send(Err(error.into())),
            }
            return;
        }
    });
    ReceiverStream::new(messages)
}

/// The messages that are not sent yet.
struct Parts {
    request: RangeRequest,
    /// The rest of the list, and how many key-values of it to send. `None` before the first
    /// message.
    list: Option<(List, usize)>,
    /// The maximum number of key-values in the next message.
    max_keys: usize,
    /// The time of all reads so far, without the waits for the client, and what they returned.
    took: Duration,
    keys: usize,
    bytes: usize,
}

impl Parts {
    /// A sort target without an order is ignored. etcd sorts each message by it and resumes after
    /// the last key, which skips and repeats keys.
    fn of(mut request: RangeRequest) -> Parts {
        request.sort_target = SortTarget::Key as i32;
        // For a negative limit etcd sends one message.
        let max_keys = if request.limit < 0 { usize::MAX } else { FIRST_KEYS };
        Parts { request, list: None, max_keys, took: Duration::ZERO, keys: 0, bytes: 0 }
    }

    /// The next message, and whether it is the last.
    fn next(&mut self, api: &Api) -> Result<(EncodedRangeResponse, bool), Error> {
        let started = Instant::now();
        let (mut list, mut left) = match self.list.take() {
            Some(started) => started,
            None => {
                let list = api.views.list(&self.request)?;
                let left = keys_to_send(&self.request, &list);
                (list, left)
            }
        };
        let kvs = if left == 0 { Fields::default() } else { list.next(self.max_keys.min(left))? };
        // The list may be shorter than its count.
        left = if kvs.keys == 0 { 0 } else { left - kvs.keys };
        let mut response = part(KeyValues::Fields(kvs), list.revision());
        self.max_keys =
            next_size(self.max_keys, response.encoded_len(), api.limits.max_request_bytes);
        if left == 0 {
            response.header = Some(api.header(list.revision()));
            response.more = list.more();
            response.count = list.count();
        } else {
            response =
                EncodedRangeResponse { kvs: response.kvs, ..EncodedRangeResponse::default() };
        }
        self.took += started.elapsed();
        self.keys += response.kvs.len();
        self.bytes += response.encoded_len();
        self.list = Some((list, left));
        Ok((response, left == 0))
    }
}

/// The response whose length etcd measures to choose the size of the next message.
fn part(kvs: KeyValues, revision: i64) -> EncodedRangeResponse {
    let header = ResponseHeader { revision, ..ResponseHeader::default() };
    let count = kvs.len() as i64 + 1;
    EncodedRangeResponse { header: Some(header), kvs, more: true, count }
}

/// The number of key-values in the whole stream.
fn keys_to_send(request: &RangeRequest, list: &List) -> usize {
    let count = usize::try_from(list.count()).unwrap_or(usize::MAX);
    match usize::try_from(request.limit) {
        _ if request.count_only => 0,
        Ok(limit) if limit > 0 => count.min(limit),
        _ => count,
    }
}

/// The number of keys in the next message, after one with `keys` keys had `bytes` bytes. As in
/// etcd, the target is the size of the largest request.
fn next_size(keys: usize, bytes: usize, target: usize) -> usize {
    if bytes < target / 2 {
        keys.saturating_mul(2)
    } else if bytes > target.saturating_mul(2) {
        (keys / 2).max(1)
    } else {
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_grow_while_small_and_shrink_while_large() {
        assert_eq!(next_size(10, 499, 1000), 20);
        assert_eq!(next_size(10, 500, 1000), 10);
        assert_eq!(next_size(10, 2000, 1000), 10);
        assert_eq!(next_size(10, 2001, 1000), 5);
        assert_eq!(next_size(1, 2001, 1000), 1);
        assert_eq!(next_size(usize::MAX, 0, 1000), usize::MAX);
    }

    #[test]
    fn sort_orders_and_filters_are_rejected() {
        let with = |change: fn(&mut RangeRequest)| {
            let mut request = RangeRequest::default();
            change(&mut request);
            check(&request).map_err(|error| Status::from(error).message().to_owned())
        };
        let order = Err("RangeStream does not support custom sort orders".to_owned());
        let filter = Err("RangeStream does not support revision filters".to_owned());
        assert_eq!(with(|_| {}), Ok(()));
        assert_eq!(with(|request| request.sort_order = 1), Ok(()));
        assert_eq!(with(|request| request.sort_target = 3), Ok(()));
        assert_eq!(with(|request| request.sort_order = 2), order);
        assert_eq!(with(|r| (r.sort_order, r.sort_target) = (1, 3)), order);
        assert_eq!(with(|request| request.min_mod_revision = 1), filter);
        assert_eq!(with(|request| request.max_create_revision = 1), filter);
    }
}
