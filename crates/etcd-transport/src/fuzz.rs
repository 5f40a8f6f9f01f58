//! The fuzz target of the HTTP/2 rewriter.

use crate::http2::h2_compat::frame_rewriter::{FrameRewriter, PREFACE};

/// Rewrites frames at once, and in pieces whose size the first byte gives. Returns the number of
/// header blocks, which must be the same.
pub fn run(input: &[u8]) -> usize {
    let Some((&size, frames)) = input.split_first() else { return 0 };
    let [whole, in_pieces] = [usize::MAX, usize::from(size) + 1].map(|size| {
        let mut rewriter = FrameRewriter::default();
        for piece in [PREFACE, frames].concat().chunks_mut(size) {
            assert!(rewriter.rewrite(piece) <= piece.len());
        }
        (rewriter.header_blocks, rewriter.is_http2())
    });
    assert_eq!(whole, in_pieces);
    whole.0
}

/// A request with an authority and two DATA frames.
pub fn seed() -> Vec<u8> {
    let data = b"\0\0\x01\0\0\0\0\0\x01x";
    [b"\x03\0\0\x06\x01\x04\0\0\0\x01\x83\x41\x03a/b".as_slice(), data, data].concat()
}

#[test]
fn the_seed_is_valid() {
    assert_eq!(run(&seed()), 1);
}
