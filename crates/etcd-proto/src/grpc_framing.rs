//! Length-prefixed messages, as gRPC puts them into DATA frames: a flag that says whether the message is
//! compressed, its length in four bytes, and the message.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// Bytes of the flag and the length.
pub const PREFIX_BYTES: usize = 5;

/// Appends the prefix of an uncompressed message.
///
/// # Panics
/// If the message has 4 GiB or more. Callers refuse such messages before.
#[inline]
pub fn put_prefix(message_bytes: usize, target: &mut BytesMut) {
    target.put_u8(0);
    target.put_u32(u32::try_from(message_bytes).expect("longer messages are refused"));
}

/// An uncompressed message with its prefix.
///
/// # Panics
/// See [`put_prefix`].
pub fn with_prefix(message: &[u8]) -> Bytes {
    let mut data = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    put_prefix(message.len(), &mut data);
    data.put_slice(message);
    data.freeze()
}

/// The message, if `data` is exactly one, which is uncompressed.
#[inline]
pub fn only_message(data: &[u8]) -> Option<&[u8]> {
    let (prefix, message) = data.split_at_checked(PREFIX_BYTES)?;
    let (flag, len) = prefix.split_first()?;
    (*flag == 0 && message_bytes(len)? == message.len()).then_some(message)
}

/// The length of the message whose prefix begins `data`.
pub fn announced_bytes(data: &[u8]) -> Option<usize> {
    message_bytes(data.get(1..PREFIX_BYTES)?)
}

/// The length of a message, from the bytes of the prefix after the flag.
fn message_bytes(len: &[u8]) -> Option<usize> {
    Some(u32::from_be_bytes(len.try_into().ok()?) as usize)
}

/// Reads the messages of a body that arrives in chunks of any size.
#[derive(Debug, Default)]
pub struct MessageReader {
    /// Data from the start of the next message.
    data: BytesMut,
}

impl MessageReader {
    /// Adds the next chunk.
    pub fn push(&mut self, data: Bytes) {
        match self.data.is_empty() {
            true => self.data = BytesMut::from(data),
            false => self.data.extend_from_slice(&data),
        }
    }

    /// The next message, if it has arrived completely. The caller has not offered to accept compressed
    /// messages, so the flag is ignored.
    pub fn next_message(&mut self) -> Option<Bytes> {
        let end = PREFIX_BYTES + announced_bytes(&self.data)?;
        if self.data.len() < end {
            return None;
        }
        let mut message = self.data.split_to(end);
        message.advance(PREFIX_BYTES);
        Some(message.freeze())
    }
}

/// Counts the messages in a body that arrives in chunks of any size.
#[derive(Debug, Default)]
pub struct MessageCounter {
    /// The bytes of the current prefix that have arrived.
    prefix: Vec<u8>,
    /// Bytes of the current message that are still to come.
    remaining: usize,
}

impl MessageCounter {
    /// Reads the next chunk. Returns how many prefixes it completes.
    pub fn count(&mut self, data: &[u8]) -> usize {
        let mut messages = 0;
        self.visit(data, |_, _| messages += 1);
        messages
    }

    /// Reads the next chunk only up to the end of a message, and returns how many bytes it has read.
    pub fn read_message(&mut self, data: &[u8]) -> usize {
        let prefix = if self.remaining == 0 { PREFIX_BYTES - self.prefix.len() } else { 0 };
        let (prefix, rest) = data.split_at(prefix.min(data.len()));
        self.count(prefix);
        let skipped = self.remaining.min(rest.len());
        self.remaining -= skipped;
        prefix.len() + skipped
    }

    /// Whether the next byte begins a message.
    pub fn is_between_messages(&self) -> bool {
        self.remaining == 0 && self.prefix.is_empty()
    }

    /// Reads the next chunk. For each prefix that it completes, `visit` gets whether the message is
    /// compressed, and its length.
    pub fn visit(&mut self, mut data: &[u8], mut visit: impl FnMut(bool, usize)) {
        while !data.is_empty() {
            let skipped = self.remaining.min(data.len());
            self.remaining -= skipped;
            data = &data[skipped..];
            let (prefix, rest) = data.split_at(data.len().min(PREFIX_BYTES - self.prefix.len()));
            self.prefix.extend_from_slice(prefix);
            data = rest;
            if let Some(bytes) = announced_bytes(&self.prefix) {
                self.remaining = bytes;
                visit(self.prefix[0] != 0, bytes);
                self.prefix.clear();
            }
        }
    }
}

/// The bytes of a chunk without the prefixes of `messages` messages that it completes. The result wraps
/// below zero for a chunk that completes a prefix of earlier chunks: only the sum over all is right.
#[inline]
pub fn bytes_without_prefixes(chunk_bytes: usize, messages: usize) -> u64 {
    (chunk_bytes as u64).wrapping_sub((messages * PREFIX_BYTES) as u64)
}

/// Counts the bytes of a body's only message, without its prefix.
#[derive(Debug)]
pub struct ByteCounter {
    /// Bytes of the prefix that are still to come.
    prefix: usize,
}

impl Default for ByteCounter {
    fn default() -> ByteCounter {
        ByteCounter { prefix: PREFIX_BYTES }
    }
}

impl ByteCounter {
    /// The bytes of the message in the next chunk.
    #[inline]
    pub fn count(&mut self, chunk_bytes: usize) -> u64 {
        let prefix = self.prefix.min(chunk_bytes);
        self.prefix -= prefix;
        (chunk_bytes - prefix) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_whatever_the_size_of_the_chunks() {
        let body = [&[0, 0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0, 0], &[1, 0, 0, 1, 0], &[7; 256]];
        let body = body.concat();
        for size in 1..=body.len() {
            let (mut counter, mut bytes) = (MessageCounter::default(), 0_u64);
            let messages = body.chunks(size).map(|data| {
                let messages = counter.count(data);
                bytes = bytes.wrapping_add(bytes_without_prefixes(data.len(), messages));
                messages
            });
            assert_eq!(messages.sum::<usize>(), 3, "chunks of {size}");
            assert_eq!(bytes, 3 + 256, "chunks of {size}");
        }
    }

    #[test]
    fn messages_are_read_whatever_the_size_of_the_chunks() {
        let body = [with_prefix(b"abc"), with_prefix(b""), with_prefix(&[7; 300])].concat();
        for size in 1..=body.len() {
            let mut reader = MessageReader::default();
            let mut messages = Vec::new();
            for chunk in body.chunks(size) {
                reader.push(Bytes::copy_from_slice(chunk));
                messages.extend(std::iter::from_fn(|| reader.next_message()));
            }
            assert_eq!(messages, [&b"abc"[..], b"", &[7; 300]], "chunks of {size}");
        }
    }

    #[test]
    fn the_bytes_of_an_only_message_are_counted_whatever_the_size_of_the_chunks() {
        for size in 1..=9 {
            let mut counter = ByteCounter::default();
            let bytes = [0; 9].chunks(size).map(|chunk| counter.count(chunk.len()));
            assert_eq!(bytes.sum::<u64>(), 4, "chunks of {size}");
        }
    }

    #[test]
    fn only_a_single_uncompressed_message_is_returned() {
        let mut data = BytesMut::new();
        put_prefix(2, &mut data);
        assert_eq!(only_message(&data), None);
        data.put_slice(b"ab");
        assert_eq!(only_message(&data), Some(&b"ab"[..]));
        data.put_u8(0);
        assert_eq!(only_message(&data), None, "more than the message");
        assert_eq!(only_message(&[1, 0, 0, 0, 0]), None, "compressed");
    }
}
