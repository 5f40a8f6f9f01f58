//! Applies incoming HTTP/2 frames to the calls of a connection.

use anyhow::{Context as _, Result, bail, ensure};
use tonic::Status;

use crate::client::frames::{self, FrameHeader, flag, kind, setting};
use crate::client::response_headers::HeaderBlockKind;
use crate::client::streams::{Awaited, PartialHeaderBlock, Streams, WINDOW_UPDATE_BYTES};

/// The maximum size of a header block that spans several frames.
const MAX_BLOCK_BYTES: usize = 64 << 10;

impl Streams {
    /// Processes all complete frames at the start of `bytes`. Returns the number of bytes consumed.
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut offset = 0;
        while let Some(header) = FrameHeader::read(&bytes[offset..]) {
            ensure!(header.payload_bytes <= frames::DEFAULT_FRAME_BYTES, "a frame is too large");
            let begin = offset + frames::HEADER_BYTES;
            let Some(payload) = bytes.get(begin..begin + header.payload_bytes) else { break };
            self.frame(header, payload)?;
            offset = begin + header.payload_bytes;
        }
        Ok(offset)
    }

    fn frame(&mut self, header: FrameHeader, payload: &[u8]) -> Result<()> {
        ensure!(
            self.block.is_none() || header.kind == kind::CONTINUATION,
            "a header block was interrupted"
        );
        match header.kind {
            kind::DATA => self.data(header, payload),
            kind::HEADERS => self.headers(header, payload),
            kind::CONTINUATION => self.continuation(header, payload),
            kind::RST_STREAM => {
                ensure!(payload.len() == 4, "RST_STREAM has an invalid length");
                self.abort(header.stream, reset_status(frames::read_u32(payload)));
                Ok(())
            }
            kind::SETTINGS => self.settings(header, payload),
            kind::PING if !header.has(flag::ACK) => {
                frames::write_ping_ack(&mut self.out, payload);
                Ok(())
            }
            kind::GOAWAY => self.go_away(payload),
            kind::WINDOW_UPDATE => self.window_update(header.stream, payload),
            kind::PUSH_PROMISE => bail!("the server sent PUSH_PROMISE although push is disabled"),
            _ => Ok(()),
        }
    }

    fn data(&mut self, header: FrameHeader, payload: &[u8]) -> Result<()> {
        let bytes = payload.len() as u32;
        self.unreleased_bytes += bytes;
        if self.unreleased_bytes >= WINDOW_UPDATE_BYTES {
            frames::write_window_update(
                &mut self.out,
                0,
                std::mem::take(&mut self.unreleased_bytes),
            );
        }
        let data = unpadded(header, payload)?;
        // Data for a dropped call is discarded.
        let Some(call) = self.calls.get_mut(&header.stream) else { return Ok(()) };
        if call.outcome.is_some() {
            return Ok(());
        }
        call.received.extend_from_slice(data);
        if header.has(flag::END_STREAM) {
            let status = Status::internal("the response ended without trailers");
            self.finish(header.stream, Err(status));
            return Ok(());
        }
        call.unreleased_bytes += bytes;
        if call.unreleased_bytes >= WINDOW_UPDATE_BYTES {
            let increment = std::mem::take(&mut call.unreleased_bytes);
            frames::write_window_update(&mut self.out, header.stream, increment);
        }
        if let Some((waker, _)) = call.waker.take_if(|(_, awaited)| *awaited == Awaited::Bytes) {
            waker.wake();
        }
        Ok(())
    }

    fn headers(&mut self, header: FrameHeader, payload: &[u8]) -> Result<()> {
        let mut block = unpadded(header, payload)?;
        if header.has(flag::PRIORITY) {
            block = block.get(5..).context("the priority field is truncated")?;
        }
        let ends_stream = header.has(flag::END_STREAM);
        if header.has(flag::END_HEADERS) {
            return self.block(header.stream, ends_stream, block);
        }
        self.block =
            Some(PartialHeaderBlock { stream: header.stream, ends_stream, bytes: block.to_vec() });
        Ok(())
    }

    fn continuation(&mut self, header: FrameHeader, payload: &[u8]) -> Result<()> {
        let mut block = self.block.take().context("CONTINUATION without HEADERS")?;
        ensure!(block.stream == header.stream, "CONTINUATION on a different stream");
        ensure!(block.bytes.len() + payload.len() <= MAX_BLOCK_BYTES, "headers are too long");
        block.bytes.extend_from_slice(payload);
        if header.has(flag::END_HEADERS) {
            return self.block(block.stream, block.ends_stream, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    fn block(&mut self, stream: u32, ends_stream: bool, block: &[u8]) -> Result<()> {
        // Blocks of dropped calls are decoded too, because they may change the HPACK table.
        match self.responses.read(block)? {
            HeaderBlockKind::Ended(outcome) => self.finish(stream, outcome),
            HeaderBlockKind::NotGrpc(status) => self.finish(stream, Err(status)),
            HeaderBlockKind::Accepted if ends_stream => {
                self.finish(stream, Err(Status::internal("the response has only headers")));
            }
            HeaderBlockKind::Accepted => {}
        }
        Ok(())
    }

    fn settings(&mut self, header: FrameHeader, payload: &[u8]) -> Result<()> {
        if header.has(flag::ACK) {
            return Ok(());
        }
        for entry in payload.chunks(6) {
            ensure!(entry.len() == 6, "SETTINGS is truncated");
            let value = frames::read_u32(&entry[2..]);
            match u16::from_be_bytes([entry[0], entry[1]]) {
                setting::HEADER_TABLE_SIZE => self.requests.limit_table(value),
                setting::MAX_CONCURRENT_STREAMS => self.max_calls = value as usize,
                setting::INITIAL_WINDOW_SIZE => {
                    let increment = i64::from(value) - self.call_window;
                    self.call_window = i64::from(value);
                    self.calls.values_mut().for_each(|call| call.window += increment);
                }
                setting::MAX_FRAME_SIZE => self.frame_bytes = value as usize,
                _ => {}
            }
        }
        self.settings_received = true;
        frames::write_settings_ack(&mut self.out);
        self.wake_waiting();
        self.send_blocked();
        Ok(())
    }

    fn window_update(&mut self, stream: u32, payload: &[u8]) -> Result<()> {
        ensure!(payload.len() == 4, "WINDOW_UPDATE has an invalid length");
        let increment = i64::from(frames::read_u32(payload) & 0x7fff_ffff);
        if stream == 0 {
            self.send_window += increment;
        } else if let Some(call) = self.calls.get_mut(&stream) {
            call.window += increment;
        }
        self.send_blocked();
        Ok(())
    }

    fn go_away(&mut self, payload: &[u8]) -> Result<()> {
        ensure!(payload.len() >= 8, "GOAWAY is truncated");
        let last = frames::read_u32(payload) & 0x7fff_ffff;
        let reason = frames::read_u32(&payload[4..]);
        let status = Status::unavailable(format!("the server sent GOAWAY with code {reason}"));
        self.fail_calls_above(last, &status);
        Ok(())
    }
}

/// The payload without padding.
fn unpadded(header: FrameHeader, payload: &[u8]) -> Result<&[u8]> {
    if !header.has(flag::PADDED) {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().context("a padded frame is empty")?;
    let bytes = rest.len().checked_sub(usize::from(*padding)).context("padding is too long")?;
    Ok(&rest[..bytes])
}

/// Maps the error code of an RST_STREAM frame to a gRPC status.
fn reset_status(reason: u32) -> Status {
    let text = format!("the server reset the stream with {reason}");
    match reason {
        7 => Status::unavailable(text),
        8 => Status::cancelled(text),
        11 => Status::resource_exhausted(text),
        _ => Status::internal(text),
    }
}
