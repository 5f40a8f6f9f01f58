//! Rewrites the HTTP/2 frames of a client so that h2 accepts what etcd accepts (RFC 9113, sections 4
//! and 6).

use std::time::Instant;

use crate::http2::h2_compat::data_frame::{DataFrame, FRAME_HEADER};
use crate::http2::h2_compat::header_block::{HeaderBlock, Malformed};
use crate::http2::h2_compat::settings_limit::SettingsLimit;
use crate::http2::header_memory::HeaderMemory;

/// The bytes an HTTP/2 connection opens with (RFC 9113, 3.4).
pub(crate) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const HEADERS: u8 = 0x1;
const SETTINGS: u8 = 0x4;
const CONTINUATION: u8 = 0x9;

const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// The length of a stream's dependency and weight, which may precede a header block.
const PRIORITY_LENGTH: usize = 5;

/// Reads the bytes of a connection in pieces of any size. It rewrites authorities in place and joins
/// small [DATA frames](DataFrame).
///
/// It reads the headers of all frames and the payload of those with header blocks. Once the bytes break
/// the protocol it passes on the rest unchanged: then the HTTP library reports the error.
#[derive(Debug, Default)]
pub(crate) struct FrameRewriter {
    state: State,
    header_block: HeaderBlock,
    /// Whether the last frame with headers said that more of them follow.
    in_header_block: bool,
    /// Counts the header blocks that have ended.
    pub(crate) header_blocks: usize,
    pub(crate) settings: SettingsLimit,
    pub(crate) header_memory: HeaderMemory,
}

/// What the next byte belongs to.
#[derive(Debug)]
enum State {
    Preface {
        matched: usize,
    },
    FrameHeader {
        bytes: [u8; FRAME_HEADER],
        filled: usize,
    },
    /// The byte with the length of the padding after a fragment.
    PaddingLength(Fragment),
    Priority {
        left: usize,
        fragment: Fragment,
    },
    Fragment(Fragment),
    /// A payload that stays as it is.
    Payload {
        left: usize,
    },
    /// Not HTTP/2, or malformed.
    PassThrough,
}

/// The part of a header block that one frame has.
#[derive(Clone, Copy, Debug)]
struct Fragment {
    left: usize,
    padding: usize,
    /// Whether the priority fields precede the fragment.
    has_priority: bool,
    ends_block: bool,
}

/// What one step has read.
struct Step {
    /// The number of bytes read; at least one.
    length: usize,
    /// The frame header that these bytes complete.
    frame_header: Option<[u8; FRAME_HEADER]>,
}

impl Default for State {
    fn default() -> State {
        State::Preface { matched: 0 }
    }
}

impl State {
    const NEXT_FRAME: State = State::FrameHeader { bytes: [0; FRAME_HEADER], filled: 0 };

    fn payload(left: usize) -> State {
        if left == 0 { State::NEXT_FRAME } else { State::Payload { left } }
    }
}

impl FrameRewriter {
    /// Whether the bytes so far follow the protocol.
    pub(crate) fn is_http2(&self) -> bool {
        !matches!(self.state, State::PassThrough)
    }

    /// Rewrites the next bytes of the connection. Returns how many remain, at the front of `bytes`.
    pub(crate) fn rewrite(&mut self, bytes: &mut [u8]) -> usize {
        let (mut read, mut written) = (0, 0);
        // Only frames within these bytes can be joined, as earlier ones were passed on already.
        let mut joinable: Option<DataFrame> = None;
        while read < bytes.len() {
            let Ok(Step { length, frame_header }) = self.step(&mut bytes[read..]) else {
                self.state = State::PassThrough;
                continue;
            };
            if let Some(header) = frame_header {
                if let Some(joined) = joinable.and_then(|frame| frame.join(header)) {
                    joined.write_header(bytes);
                    joinable = joined.is_joinable().then_some(joined);
                    read += length;
                    continue;
                }
                let frame = DataFrame::new(header, written);
                joinable = frame.filter(|frame| length == FRAME_HEADER && frame.is_joinable());
            }
            if written < read {
                bytes.copy_within(read..read + length, written);
            }
            read += length;
            written += length;
        }
        written
    }

    fn step(&mut self, bytes: &mut [u8]) -> Result<Step, Malformed> {
        let length = match &mut self.state {
            State::Payload { left } => {
                let length = bytes.len().min(*left);
                self.state = State::payload(*left - length);
                length
            }
            State::PassThrough => bytes.len(),
            State::FrameHeader { bytes: header, filled } => {
                let length = bytes.len().min(FRAME_HEADER - *filled);
                header[*filled..*filled + length].copy_from_slice(&bytes[..length]);
                *filled += length;
                if *filled == FRAME_HEADER {
                    let header = *header;
                    self.state = self.after_frame_header(header)?;
                    return Ok(Step { length, frame_header: Some(header) });
                }
                length
            }
            State::PaddingLength(fragment) => {
                let mut fragment = *fragment;
                fragment.padding = usize::from(bytes[0]);
                fragment.left = subtract(fragment.left, 1 + fragment.padding)?;
                self.state = self.before_fragment(fragment)?;
                1
            }
            State::Priority { left, fragment } => {
                let length = bytes.len().min(*left);
                *left -= length;
                if *left == 0 {
                    let fragment = *fragment;
                    self.state = self.in_fragment(fragment)?;
                }
                length
            }
            State::Fragment(fragment) => {
                let length = bytes.len().min(fragment.left);
                let fields = self.header_block.rewrite(&mut bytes[..length])?;
                self.header_memory.add(length, fields);
                fragment.left -= length;
                let fragment = *fragment;
                self.state = self.in_fragment(fragment)?;
                length
            }
            State::Preface { matched } => {
                let length = bytes.len().min(PREFACE.len() - *matched);
                if bytes[..length] != PREFACE[*matched..*matched + length] {
                    return Err(Malformed);
                }
                *matched += length;
                if *matched == PREFACE.len() {
                    self.state = State::NEXT_FRAME;
                }
                length
            }
        };
        Ok(Step { length, frame_header: None })
    }

    fn after_frame_header(&mut self, header: [u8; FRAME_HEADER]) -> Result<State, Malformed> {
        let [high, middle, low, kind, flags, ..] = header;
        let left = u32::from_be_bytes([0, high, middle, low]) as usize;
        match kind {
            HEADERS if !self.in_header_block => self.headers(left, flags),
            CONTINUATION if self.in_header_block => self.in_fragment(Fragment {
                left,
                padding: 0,
                has_priority: false,
                ends_block: flags & END_HEADERS != 0,
            }),
            CONTINUATION => Err(Malformed),
            _ if self.in_header_block => Err(Malformed),
            SETTINGS => {
                self.settings.count(Instant::now());
                Ok(State::payload(left))
            }
            _ => Ok(State::payload(left)),
        }
    }

    fn headers(&mut self, left: usize, flags: u8) -> Result<State, Malformed> {
        self.in_header_block = true;
        let fragment = Fragment {
            left,
            padding: 0,
            has_priority: flags & PRIORITY != 0,
            ends_block: flags & END_HEADERS != 0,
        };
        if flags & PADDED == 0 {
            return self.before_fragment(fragment);
        }
        // A padded frame must have at least the byte with the padding's length.
        subtract(left, 1)?;
        Ok(State::PaddingLength(fragment))
    }

    /// The state at the start of a fragment, or of the priority fields before it.
    fn before_fragment(&mut self, mut fragment: Fragment) -> Result<State, Malformed> {
        if !fragment.has_priority {
            return self.in_fragment(fragment);
        }
        fragment.left = subtract(fragment.left, PRIORITY_LENGTH)?;
        Ok(State::Priority { left: PRIORITY_LENGTH, fragment })
    }

    /// The state within a fragment, or after it if it has no bytes left.
    fn in_fragment(&mut self, fragment: Fragment) -> Result<State, Malformed> {
        if fragment.left > 0 {
            return Ok(State::Fragment(fragment));
        }
        if fragment.ends_block {
            if !self.header_block.is_between_fields() {
                return Err(Malformed);
            }
            self.in_header_block = false;
            self.header_blocks += 1;
            self.header_memory.end_block();
        }
        Ok(State::payload(fragment.padding))
    }
}

/// The bytes left in a frame after `part`. Fails if the frame is too short.
fn subtract(left: usize, part: usize) -> Result<usize, Malformed> {
    left.checked_sub(part).ok_or(Malformed)
}

#[cfg(test)]
pub(crate) mod tests {
    use httlib_hpack::Encoder;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::http2::h2_compat::data_frame::DATA;

    const SENT: &str = "http://127.0.0.1:2379";
    const SEEN: &str = "http:33127.0.0.1B2379";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).expect("small").to_be_bytes();
        let header = [length[1], length[2], length[3], kind, flags, 0, 0, 0, 1];
        [&header[..], payload].concat()
    }

    /// Splits a header block at `cuts` into a HEADERS frame and CONTINUATION frames.
    fn header_frames(block: &[u8], cuts: &[Index], padding: Option<u8>, priority: u8) -> Vec<u8> {
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(block.len() + 1)).collect();
        cuts.extend([0, block.len()]);
        cuts.sort_unstable();
        let mut frames = Vec::new();
        for (nth, cut) in cuts.windows(2).enumerate() {
            let last = if nth + 2 == cuts.len() { END_HEADERS } else { 0 };
            let mut payload = block[cut[0]..cut[1]].to_vec();
            if nth > 0 {
                frames.extend(frame(CONTINUATION, last, &payload));
                continue;
            }
            let mut flags = last | priority;
            if priority != 0 {
                payload.splice(..0, *b":////");
            }
            if let Some(padding) = padding {
                flags |= PADDED;
                payload.insert(0, padding);
                payload.extend(vec![b'/'; usize::from(padding)]);
            }
            frames.extend(frame(HEADERS, flags, &payload));
        }
        frames
    }

    fn block(encoder: &mut Encoder<'_>, authority: &str, huffman: u8) -> Vec<u8> {
        let mut block = Vec::new();
        let flags = Encoder::BEST_FORMAT | Encoder::WITH_INDEXING | huffman;
        for (name, value) in [(":method", "POST"), (":authority", authority), ("te", "a/b:c:d")] {
            let field = (name.as_bytes().to_vec(), value.as_bytes().to_vec(), flags);
            encoder.encode(field, &mut block).expect("encoded");
        }
        block
    }

    /// A part of a connection: a request, or another frame.
    #[derive(Clone, Debug)]
    enum Part {
        Request { cuts: Vec<Index>, padding: Option<u8>, priority: u8, huffman: u8 },
        Other { kind: u8, flags: u8, payload: Vec<u8> },
    }

    fn part() -> impl Strategy<Value = Part> {
        let cuts = prop::collection::vec(any::<Index>(), 0..4);
        let request = (cuts, any::<Option<u8>>(), any::<bool>(), any::<bool>());
        let other = (any::<u8>(), any::<u8>(), prop::collection::vec(any::<u8>(), 0..300));
        prop_oneof![
            request.prop_map(|(cuts, padding, priority, huffman)| Part::Request {
                cuts,
                padding,
                priority: if priority { PRIORITY } else { 0 },
                huffman: if huffman { Encoder::HUFFMAN_VALUE } else { 0 },
            }),
            other
                .prop_filter("neither DATA nor headers", |(kind, ..)| {
                    ![DATA, HEADERS, CONTINUATION].contains(kind)
                })
                .prop_map(|(kind, flags, payload)| Part::Other { kind, flags, payload }),
        ]
    }

    fn written(parts: &[Part], authority: &str) -> Vec<u8> {
        let mut encoder = Encoder::default();
        let mut bytes = PREFACE.to_vec();
        for part in parts {
            match part {
                Part::Request { cuts, padding, priority, huffman } => {
                    let block = block(&mut encoder, authority, *huffman);
                    bytes.extend(header_frames(&block, cuts, *padding, *priority));
                }
                Part::Other { kind, flags, payload } => {
                    bytes.extend(frame(*kind, *flags, payload));
                }
            }
        }
        bytes
    }

    /// Rewrites a connection that arrives in pieces.
    pub(crate) fn rewritten(bytes: &[u8], cuts: &[Index]) -> Vec<u8> {
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len() + 1)).collect();
        cuts.extend([0, bytes.len()]);
        cuts.sort_unstable();
        let (mut rewriter, mut all) = (FrameRewriter::default(), Vec::new());
        for cut in cuts.windows(2) {
            let mut piece = bytes[cut[0]..cut[1]].to_vec();
            let left = rewriter.rewrite(&mut piece);
            all.extend(&piece[..left]);
        }
        all
    }

    proptest! {
        #[test]
        fn a_connection_looks_as_if_the_client_had_sent_acceptable_authorities(
            parts in prop::collection::vec(part(), 1..8),
            cuts in prop::collection::vec(any::<Index>(), 0..40),
        ) {
            let seen = rewritten(&written(&parts, SENT), &cuts);
            prop_assert_eq!(seen, written(&parts, SEEN));
        }

        #[test]
        fn valid_connections_are_unchanged(
            parts in prop::collection::vec(part(), 1..8),
            cuts in prop::collection::vec(any::<Index>(), 0..40),
        ) {
            for authority in ["localhost:2379", "[::1]:2379", "10.0.0.1:2379"] {
                let sent = written(&parts, authority);
                prop_assert_eq!(rewritten(&sent, &cuts), sent);
            }
        }

        #[test]
        fn arbitrary_input_does_not_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..400),
            cuts in prop::collection::vec(any::<Index>(), 0..10),
        ) {
            let connection = [&PREFACE[..], &bytes].concat();
            prop_assert!(rewritten(&connection, &cuts).len() <= connection.len());
            prop_assert_eq!(rewritten(&bytes, &cuts), bytes);
        }
    }

    /// Asserts that the rewriter stops after these bytes: a following request with an invalid
    /// authority stays unchanged.
    fn check_passed_through(bytes: &[u8]) {
        let request = header_frames(&block(&mut Encoder::default(), SENT, 0), &[], None, 0);
        let sent = [&PREFACE[..], bytes, &request].concat();
        assert_eq!(rewritten(&sent, &[]), sent);
    }

    #[test]
    fn malformed_frames_are_left_to_the_http_library() {
        check_passed_through(&frame(CONTINUATION, END_HEADERS, b""));
        check_passed_through(&frame(HEADERS, 0, b""));
        check_passed_through(&[frame(HEADERS, 0, b""), frame(0, 0, b"")].concat());
        check_passed_through(&frame(HEADERS, END_HEADERS | PADDED, b""));
        check_passed_through(&frame(HEADERS, END_HEADERS | PADDED, b"\x01"));
        check_passed_through(&frame(HEADERS, END_HEADERS | PRIORITY, b"1234"));
        check_passed_through(&frame(HEADERS, END_HEADERS, b"\x41\x05a"));
    }

    #[test]
    fn a_connection_without_the_preface_is_unchanged() {
        let sent = written(&[], SENT).split_off(1);
        assert_eq!(rewritten(&sent, &[]), sent);
        let request = b"GET http://a:1/ HTTP/1.1\r\nHost: http://a:1\r\n\r\n";
        assert_eq!(rewritten(request, &[]), request);
    }
}
