//! Splits the bytes of a gRPC call into length-prefixed messages.

use tonic::Status;

use crate::client::streams::PREFIX_BYTES;

/// A message and what follows it.
type Split<'b> = (&'b [u8], &'b [u8]);

/// Splits off the first message. Returns `None` if it is incomplete.
fn split(bytes: &[u8]) -> Result<Option<Split<'_>>, Status> {
    let Some((prefix, rest)) = bytes.split_first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let [0, length @ ..] = *prefix else {
        return Err(Status::internal("the message is unexpectedly compressed"));
    };
    Ok(rest.split_at_checked(u32::from_be_bytes(length) as usize))
}

/// The encoded response to a unary call.
#[derive(Debug)]
pub(crate) struct UnaryResponse(Vec<u8>);

impl UnaryResponse {
    /// Fails unless `bytes` holds exactly one message.
    pub(crate) fn new(bytes: Vec<u8>) -> Result<UnaryResponse, Status> {
        match split(&bytes)? {
            Some((_, [])) => Ok(UnaryResponse(bytes)),
            _ => Err(Status::internal("the response is not exactly one message")),
        }
    }

    pub(crate) fn message(&self) -> &[u8] {
        &self.0[PREFIX_BYTES..]
    }
}

/// Reassembles messages that arrive in pieces.
#[derive(Debug, Default)]
pub(crate) struct MessageReader {
    /// The start of an incomplete message.
    rest: Vec<u8>,
}

impl MessageReader {
    /// Appends `bytes` and passes each complete message to `on_message`.
    pub(crate) fn feed(
        &mut self,
        bytes: &[u8],
        mut on_message: impl FnMut(&[u8]) -> Result<(), Status>,
    ) -> Result<(), Status> {
        let joined;
        let mut remaining = bytes;
        if !self.rest.is_empty() {
            self.rest.extend_from_slice(bytes);
            joined = std::mem::take(&mut self.rest);
            remaining = &joined;
        }
        while let Some((message, after)) = split(remaining)? {
            on_message(message)?;
            remaining = after;
        }
        self.rest = remaining.to_vec();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_reassembled_from_pieces_of_any_size() {
        let bytes = b"\0\0\0\0\x02ab\0\0\0\0\0\0\0\0\0\x03cde";
        for piece in 1..bytes.len() {
            let (mut messages, mut seen) = (MessageReader::default(), Vec::new());
            for part in bytes.chunks(piece) {
                let on_message = |message: &[u8]| {
                    seen.push(message.to_vec());
                    Ok(())
                };
                messages.feed(part, on_message).expect("messages");
            }
            assert_eq!(seen, [&b"ab"[..], b"", b"cde"]);
        }
    }

    #[test]
    fn a_unary_response_is_exactly_one_message() {
        let response =
            |bytes: &[u8]| UnaryResponse::new(bytes.to_vec()).map(|one| one.message().to_vec());
        assert_eq!(response(b"\0\0\0\0\x01a").expect("one"), b"a");
        assert!(response(b"").is_err());
        assert!(response(b"\0\0\0\0\x02a").is_err());
        assert!(response(b"\0\0\0\0\x01a\0\0\0\0\0").is_err());
        assert!(response(b"\x01\0\0\0\x01a").is_err());
    }
}
