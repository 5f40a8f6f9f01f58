//! Decides which pages of a new segment are filled with zeros ahead of the log's end.
//!
//! The first write to a preallocated block changes metadata, which the next sync has to write too.
//! Zeros pay that price once for many small frames. They also double the bytes written, so large
//! frames get none.

use std::ops::Range;

use crate::directory::SEGMENT_BYTES;

/// Zeros are written page by page. A larger write makes a large folio in the page cache, all of
/// which the kernel counts as written for each frame in it.
pub(crate) const PAGE_BYTES: u64 = 4 << 10;
const AHEAD_BYTES: u64 = 128 << 10;
/// Filling starts after this many frames in a row of at most one page.
const SMALL_FRAMES: usize = 16;

/// The state of the last segment. The default fills nothing.
#[derive(Default)]
pub(crate) struct ZeroFill {
    /// The part of the segment after the last zeros.
    unfilled: Range<u64>,
    small_frames: usize,
}

impl ZeroFill {
    /// For a segment that was only preallocated.
    pub(crate) fn new_segment() -> ZeroFill {
        ZeroFill { unfilled: 0..SEGMENT_BYTES, small_frames: 0 }
    }

    /// The offsets of the pages to fill after this frame was written.
    pub(crate) fn pages_after(&mut self, frame: Range<u64>) -> impl Iterator<Item = u64> + use<> {
        let is_small = frame.end - frame.start <= PAGE_BYTES;
        self.small_frames = if is_small { self.small_frames + 1 } else { 0 };
        let mut bytes = 0..0;
        if self.small_frames >= SMALL_FRAMES && self.unfilled.contains(&frame.end) {
            let start = frame.end.next_multiple_of(PAGE_BYTES);
            bytes = start..(start + AHEAD_BYTES).min(self.unfilled.end);
            self.unfilled.start = bytes.end;
        }
        bytes.step_by(PAGE_BYTES as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of zeros for a whole segment of frames whose lengths repeat in this order.
    fn zeros(mut fill: ZeroFill, lengths: &[u64]) -> u64 {
        let (mut end, mut filled, mut zeros) = (0, 0, 0);
        while end < SEGMENT_BYTES {
            for length in lengths {
                end += length;
                for page in fill.pages_after(end - length..end) {
                    assert!((end.max(filled)..SEGMENT_BYTES).contains(&page), "{page} after {end}");
                    (filled, zeros) = (page + PAGE_BYTES, zeros + PAGE_BYTES);
                }
            }
        }
        zeros
    }

    #[test]
    fn only_small_frames_in_a_new_segment_get_zeros() {
        assert!(zeros(ZeroFill::new_segment(), &[512, 1000]) > SEGMENT_BYTES / 10 * 9);
        assert_eq!(zeros(ZeroFill::new_segment(), &[512, 512, 40_000]), 0);
        assert_eq!(zeros(ZeroFill::default(), &[512]), 0);
    }
}
