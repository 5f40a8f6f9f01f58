//! Corrects one flipped bit by a CRC-32C.

/// The polynomial of CRC-32C. Its highest bit is the coefficient of x⁰.
pub const CRC_POLYNOMIAL: u32 = 0x82f6_3b78;

/// Flips the bit of `bytes` that makes their CRC-32C differ from the stored one by `difference`.
/// Returns whether one bit, of them or of the stored checksum, explains it.
pub fn correct_bit(bytes: &mut [u8], difference: u32) -> bool {
    // What a flip of each bit does to the checksum, from the last bit backwards.
    let effects = std::iter::successors(Some(CRC_POLYNOMIAL), |it| {
        Some((it >> 1) ^ (CRC_POLYNOMIAL * (it & 1)))
    });
    let bit = effects.take(bytes.len() * 8).position(|it| it == difference);
    if let Some(bit) = bit {
        bytes[bytes.len() - 1 - bit / 8] ^= 0x80 >> (bit % 8);
    }
    bit.is_some() || difference.is_power_of_two()
}
