//! The format of a fuzz input: a sequence of requests, each prefixed with its kind and length.

use bytes::Bytes;

/// Further requests in an input are ignored.
const MAX_REQUESTS: usize = 16;

/// The message type that a request is decoded as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A `RangeRequest`.
    Range,
    /// A `PutRequest`.
    Put,
    /// A `DeleteRangeRequest`.
    DeleteRange,
    /// A `TxnRequest`.
    Txn,
    /// A `CompactionRequest`.
    Compaction,
    /// A `WatchRequest`.
    Watch,
    /// A command as another member would put it into the log.
    Command,
}

impl Kind {
    const ALL: [Kind; 7] = [
        Kind::Range,
        Kind::Put,
        Kind::DeleteRange,
        Kind::Txn,
        Kind::Compaction,
        Kind::Watch,
        Kind::Command,
    ];
}

/// A request as it comes from the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// Which method it calls.
    pub kind: Kind,
    /// The message.
    pub message: Bytes,
}

/// Parses an input. Any bytes are valid: a length beyond the end of the input is truncated.
pub fn requests(input: &[u8]) -> Vec<Request> {
    let mut rest = input;
    let mut requests = Vec::new();
    while let [kind, low, high, after @ ..] = rest
        && requests.len() < MAX_REQUESTS
    {
        let length = usize::from(u16::from_le_bytes([*low, *high])).min(after.len());
        let (message, after) = after.split_at(length);
        let kind = Kind::ALL[usize::from(*kind) % Kind::ALL.len()];
        requests.push(Request { kind, message: Bytes::copy_from_slice(message) });
        rest = after;
    }
    requests
}

/// Encodes requests as an input.
///
/// # Panics
///
/// When a message's length does not fit in 16 bits.
pub fn input(requests: &[Request]) -> Vec<u8> {
    let mut input = Vec::new();
    for Request { kind, message } in requests {
        let kind = Kind::ALL.iter().position(|other| other == kind).expect("ALL has every kind");
        input.push(u8::try_from(kind).expect("the index fits in a byte"));
        let length = u16::try_from(message.len()).expect("seeds are small");
        input.extend(length.to_le_bytes());
        input.extend_from_slice(message);
    }
    input
}
