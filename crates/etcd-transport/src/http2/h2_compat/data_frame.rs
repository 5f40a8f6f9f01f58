//! Joins small DATA frames of an HTTP/2 connection (RFC 9113, 6.1).
//!
//! A client may create a hundred thousand watches at once on one stream, each in a frame of a few
//! bytes. h2 buffers every frame separately until its message is read, and closes a connection that
//! has many thousands of them. The memory of joined frames depends only on their payload, which
//! flow control bounds.

/// The maximum length of a joined frame. Every HTTP/2 implementation accepts it.
const MAX_LENGTH: usize = 16 << 10;

/// The length of a frame's header.
pub(crate) const FRAME_HEADER: usize = 9;

pub(crate) const DATA: u8 = 0x0;
const END_STREAM: u8 = 0x1;

/// A DATA frame without padding, and where its header is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DataFrame {
    at: usize,
    length: usize,
    flags: u8,
    stream: [u8; 4],
}

impl DataFrame {
    /// Returns `None` for other frames, and for empty ones, which h2 counts to detect floods.
    pub(crate) fn new(header: [u8; FRAME_HEADER], at: usize) -> Option<DataFrame> {
        let [high, middle, low, kind, flags, stream @ ..] = header;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let is_plain = kind == DATA && flags & !END_STREAM == 0 && length > 0;
        is_plain.then_some(DataFrame { at, length, flags, stream })
    }

    /// Whether the stream goes on after this frame.
    pub(crate) fn is_joinable(&self) -> bool {
        self.flags & END_STREAM == 0
    }

    /// This frame with the payload of the next one, if that continues the stream and fits.
    pub(crate) fn join(self, next_header: [u8; FRAME_HEADER]) -> Option<DataFrame> {
        let next = DataFrame::new(next_header, self.at)?;
        let length = self.length + next.length;
        let fits = length <= MAX_LENGTH && next.stream == self.stream;
        fits.then_some(DataFrame { length, ..next })
    }

    pub(crate) fn write_header(&self, bytes: &mut [u8]) {
        let length = u32::try_from(self.length).expect("it is bounded").to_be_bytes();
        bytes[self.at..self.at + 3].copy_from_slice(&length[1..]);
        bytes[self.at + 4] = self.flags;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::http2::h2_compat::frame_rewriter::PREFACE;
    use crate::http2::h2_compat::frame_rewriter::tests::rewritten;

    const PADDED: u8 = 0x8;

    /// Kind, flags, stream and payload.
    type Frame = (u8, u8, u8, Vec<u8>);

    fn written(frames: &[Frame]) -> Vec<u8> {
        let mut bytes = PREFACE.to_vec();
        for (kind, flags, stream, payload) in frames {
            let length = u32::try_from(payload.len()).expect("small").to_be_bytes();
            bytes.extend([length[1], length[2], length[3], *kind, *flags, 0, 0, 0, *stream]);
            bytes.extend(payload);
        }
        bytes
    }

    fn read(bytes: &[u8]) -> Vec<Frame> {
        let mut rest = bytes.strip_prefix(PREFACE).expect("the preface");
        let mut frames = Vec::new();
        while let Some((header, after)) = rest.split_first_chunk::<FRAME_HEADER>() {
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
            let (payload, next) = after.split_at(length);
            frames.push((header[3], header[4], header[8], payload.to_vec()));
            rest = next;
        }
        assert!(rest.is_empty());
        frames
    }

    /// Joins all frames that may be joined.
    fn normal(frames: Vec<Frame>) -> Vec<Frame> {
        let mut normal: Vec<Frame> = Vec::new();
        for (kind, flags, stream, payload) in frames {
            match normal.last_mut() {
                Some((DATA, last @ 0, of, before))
                    if (kind, *of) == (DATA, stream)
                        && flags & !END_STREAM == 0
                        && !before.is_empty()
                        && !payload.is_empty() =>
                {
                    *last = flags;
                    before.extend(payload);
                }
                _ => normal.push((kind, flags, stream, payload)),
            }
        }
        normal
    }

    fn frame() -> impl Strategy<Value = Frame> {
        let kind = prop_oneof![4 => Just(DATA), 1 => 2..9u8];
        let flags = prop_oneof![6 => Just(0), 1 => Just(END_STREAM), 1 => Just(PADDED)];
        (kind, flags, 1..3u8, prop::collection::vec(any::<u8>(), 0..20))
    }

    proptest! {
        #[test]
        fn joined_frames_carry_the_same_streams(
            frames in prop::collection::vec(frame(), 0..40),
            cuts in prop::collection::vec(any::<Index>(), 0..10),
        ) {
            let sent = written(&frames);
            prop_assert_eq!(read(&rewritten(&sent, &[])), normal(frames.clone()));
            prop_assert_eq!(normal(read(&rewritten(&sent, &cuts))), normal(frames));
        }

        #[test]
        fn other_protocols_stay_unchanged(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert_eq!(rewritten(&bytes, &[]), bytes);
        }
    }

    #[test]
    fn joined_frames_have_a_maximum_length() {
        let small = (DATA, 0, 1, vec![7; 100]);
        let frames = read(&rewritten(&written(&vec![small; 1000]), &[]));
        assert_eq!(frames.len(), 1000_usize.div_ceil(MAX_LENGTH / 100));
        assert!(frames.iter().all(|(.., payload)| payload.len() <= MAX_LENGTH));
    }
}
