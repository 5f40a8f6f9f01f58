//! Corrects one flipped bit in a block of an SST file.
//!
//! A block is followed by its compression type and a checksum of both. RocksDB names the block, and the two checksums,
//! only in the text of its error.

use std::fs;
use std::path::Path;

use twox_hash::XxHash3_64;

/// Each bit is tried, so the time grows with the square of the size.
const MAX_BLOCK_BYTES: usize = 32 << 10;
/// The factor with which RocksDB mixes the compression type into an XXH3 checksum.
const TYPE_FACTOR: u32 = 0x6b90_83d9;

/// Replaces the file of `directory` that `error` names by a corrected copy, and returns its name. `None` if the error is
/// no wrong checksum, or one bit does not explain it.
pub(super) fn correct(directory: &Path, error: &str) -> Option<String> {
    let (_, text) = error.split_once("checksum mismatch: stored")?;
    let number = |label: &str| {
        let (_, rest) = text.split_once(label)?;
        rest.split(|it: char| !it.is_ascii_digit()).next()?.parse::<usize>().ok()
    };
    let (expected, computed) = (number("= ")? as u32, number("computed = ")? as u32);
    let (offset, size) = (number(".sst offset ")?, number(" size ")?);
    let name = format!("{}.sst", text.split_once(".sst offset ")?.0.rsplit('/').next()?);
    let path = directory.join(&name);
    let mut bytes = fs::read(&path).ok()?;
    let (block, trailer) = bytes.get_mut(offset..)?.split_at_mut_checked(size + 1)?;
    let stored = trailer.first_chunk_mut::<4>()?;
    // Some formats add a number that depends on the offset.
    let matching = u32::from_le_bytes(*stored).wrapping_sub(expected).wrapping_add(computed);
    if (matching ^ u32::from_le_bytes(*stored)).is_power_of_two() {
        *stored = matching.to_le_bytes();
    } else {
        flip_to_match(block, expected)?;
    }
    // Remove the link first: writing through it would change the member's own file.
    fs::remove_file(&path).and_then(|()| fs::write(&path, bytes)).ok()?;
    Some(name)
}

/// `block` ends with its compression type.
fn flip_to_match(block: &mut [u8], checksum: u32) -> Option<()> {
    let size = Some(block.len() - 1).filter(|size| *size <= MAX_BLOCK_BYTES)?;
    for bit in 0..block.len() * 8 {
        block[bit / 8] ^= 1 << (bit % 8);
        let hash = XxHash3_64::oneshot(&block[..size]) as u32;
        if hash ^ u32::from(block[size]).wrapping_mul(TYPE_FACTOR) == checksum {
            return Some(());
        }
        block[bit / 8] ^= 1 << (bit % 8);
    }
    None
}
