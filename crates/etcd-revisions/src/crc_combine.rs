//! The CRC-32C of two joined byte strings, from the CRC of each.
//!
//! `crc32c::crc32c_combine` builds matrices on each call, which takes longer than reading a row.

use etcd_disk::CRC_POLYNOMIAL;

/// In all polynomials here the highest bit is the coefficient of x⁰.
const ONE: u32 = 1 << 31;

/// `SHIFTS[place][digit]` is the factor that appends `digit` × 256^`place` zero bytes.
static SHIFTS: [[u32; 256]; 4] = {
    let mut shifts = [[ONE; 256]; 4];
    let (mut place, mut unit) = (0, ONE >> 8);
    while place < 4 {
        let mut digit = 1;
        while digit < 256 {
            shifts[place][digit] = multiply(shifts[place][digit - 1], unit);
            digit += 1;
        }
        unit = multiply(shifts[place][255], unit);
        place += 1;
    }
    shifts
};

pub(crate) fn combine(first: u32, second: u32, second_len: u32) -> u32 {
    let digits = second_len.to_le_bytes().into_iter().zip(&SHIFTS).filter(|(digit, _)| *digit != 0);
    digits.fold(first, |crc, (digit, shifts)| multiply(crc, shifts[usize::from(digit)])) ^ second
}

/// Multiplies modulo the polynomial.
const fn multiply(one: u32, mut other: u32) -> u32 {
    let (mut product, mut bit) = (0, 32);
    while bit > 0 {
        bit -= 1;
        product ^= other * ((one >> bit) & 1);
        other = (other >> 1) ^ (CRC_POLYNOMIAL * (other & 1));
    }
    product
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_result_is_that_of_the_library() {
        for len in [1, 255, 256, 12_345, 65_536, 1_500_001, u32::MAX] {
            let expected = crc32c::crc32c_combine(0xdead_beef, 0x1234_5678, len as usize);
            assert_eq!(super::combine(0xdead_beef, 0x1234_5678, len), expected, "{len} bytes");
        }
    }
}
