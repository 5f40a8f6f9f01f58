//! Decodes response headers and trailers into the status of a call.

use anyhow::{Context, Result};
use httlib_hpack::Decoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::{Code, Status};

/// Enough for the headers and trailers of a few kinds of response.
const CACHED_BLOCKS: usize = 8;

/// What a header block says about its call.
#[derive(Debug, Clone)]
pub(crate) enum HeaderBlockKind {
    /// Response headers: messages follow.
    Accepted,
    /// Trailers: the call has ended with this status.
    Ended(Result<(), Status>),
    /// The response is not a gRPC response.
    NotGrpc(Status),
}

/// Decodes the header blocks of one connection. They must be read in order of arrival, because each
/// may change the HPACK table that later ones refer to.
pub(crate) struct ResponseHeaders {
    decoder: Decoder<'static>,
    /// Decoded blocks that do not change the table. They are valid until the table changes.
    cached: Vec<(Vec<u8>, HeaderBlockKind)>,
}

impl ResponseHeaders {
    pub(crate) fn new() -> ResponseHeaders {
        ResponseHeaders { decoder: Decoder::default(), cached: Vec::new() }
    }

    pub(crate) fn read(&mut self, block: &[u8]) -> Result<HeaderBlockKind> {
        if let Some((_, kind)) = self.cached.iter().find(|(cached, _)| cached == block) {
            return Ok(kind.clone());
        }
        let mut fields = Vec::new();
        self.decoder.decode(&mut block.to_vec(), &mut fields).context("decoding headers")?;
        let added = fields.iter().any(|(_, _, form)| *form == Decoder::WITH_INDEXING);
        let fields = fields.into_iter().map(|(name, value, _)| (name, value));
        let kind = classify(fields)?;
        // A table size update comes at the start of a block (RFC 7541, section 4.2).
        let resized = block.first().is_some_and(|byte| byte & 0xe0 == 0x20);
        if added || resized {
            self.cached.clear();
        } else {
            self.cached.truncate(CACHED_BLOCKS - 1);
            self.cached.insert(0, (block.to_vec(), kind.clone()));
        }
        Ok(kind)
    }
}

fn classify(fields: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<HeaderBlockKind> {
    let mut http_status = None;
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        if name == b":status" {
            http_status = Some(value);
        } else {
            headers.append(HeaderName::from_bytes(&name)?, HeaderValue::from_bytes(&value)?);
        }
    }
    if let Some(status) = Status::from_header_map(&headers) {
        let outcome = if status.code() == Code::Ok { Ok(()) } else { Err(status) };
        return Ok(HeaderBlockKind::Ended(outcome));
    }
    Ok(match http_status.as_deref() {
        Some(b"200") => HeaderBlockKind::Accepted,
        Some(other) => {
            let text = format!("HTTP status {}", String::from_utf8_lossy(other));
            HeaderBlockKind::NotGrpc(Status::unknown(text))
        }
        None => HeaderBlockKind::NotGrpc(Status::unknown("trailers without grpc-status")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use httlib_hpack::Encoder;

    fn block(encoder: &mut Encoder, fields: &[(&str, &str)], form: u8) -> Vec<u8> {
        let mut block = Vec::new();
        for (name, value) in fields {
            let field = (name.as_bytes().to_vec(), value.as_bytes().to_vec(), form);
            encoder.encode(field, &mut block).expect("a field");
        }
        block
    }

    const INDEXED: u8 = Encoder::WITH_INDEXING | Encoder::BEST_FORMAT;

    #[test]
    fn the_cache_is_cleared_when_the_table_changes() {
        let (mut encoder, mut headers) = (Encoder::default(), ResponseHeaders::new());
        let mut seen = Vec::new();
        for code in ["0", "0", "0", "5", "0", "5", "5"] {
            let block = block(&mut encoder, &[("grpc-status", code)], INDEXED);
            let HeaderBlockKind::Ended(outcome) = headers.read(&block).expect("a block") else {
                panic!("{code} ends a call");
            };
            seen.push(outcome.err().map(|status| status.code()));
        }
        let not_found = Some(Code::NotFound);
        assert_eq!(seen, [None, None, None, not_found, None, not_found, not_found]);
    }

    #[test]
    fn a_failure_comes_with_its_message() {
        let (mut encoder, mut headers) = (Encoder::default(), ResponseHeaders::new());
        let fields = [(":status", "200"), ("grpc-status", "8"), ("grpc-message", "no%20space")];
        let block = block(&mut encoder, &fields, INDEXED);
        let HeaderBlockKind::Ended(Err(status)) = headers.read(&block).expect("a block") else {
            panic!("a failure");
        };
        assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, "no space"));
    }

    #[test]
    fn an_http_error_status_is_not_grpc() {
        let (mut encoder, mut headers) = (Encoder::default(), ResponseHeaders::new());
        let block = block(&mut encoder, &[(":status", "404")], INDEXED);
        assert!(matches!(headers.read(&block), Ok(HeaderBlockKind::NotGrpc(_))));
    }
}
