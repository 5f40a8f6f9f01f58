//! Prepares CRCs for a sum.

/// What a CRC adds to a sum of CRCs: the result of SplitMix64's finalizer, which maps zero to zero.
///
/// A CRC is linear, so one change flips the same bits in the CRCs of all rows of one length. In a plain sum these flips
/// often cancel each other.
pub fn crc_summand(crc: u32) -> u64 {
    let mixed = u64::from(crc);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
