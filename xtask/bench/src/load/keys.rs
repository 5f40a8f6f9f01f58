//! Generates the keys and values of a load.

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt};

/// The order in which a load accesses keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// Each client goes through its own keys in ascending order.
    Sequential,
    /// Each request picks a key uniformly at random.
    Random,
}

/// A key space of numbered keys.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Keys {
    pub(crate) count: u64,
    pub(crate) order: Order,
}

impl Keys {
    /// Returns the key for a client's `request`-th request.
    pub(crate) fn next(
        &self,
        random: &mut SmallRng,
        client: u64,
        clients: u64,
        request: u64,
    ) -> Bytes {
        let number = match self.order {
            Order::Sequential => (request * clients + client) % self.count,
            Order::Random => random.random_range(0..self.count),
        };
        key(number)
    }
}

/// Encodes a number as an eight-byte key that sorts like the number. The key starts with a letter,
/// so that 0 does not become a special key.
pub(crate) fn key(number: u64) -> Bytes {
    let mut bytes = number.to_be_bytes();
    bytes[0] = b'k';
    Bytes::copy_from_slice(&bytes)
}

/// Returns a random printable value. Each byte has six bits of entropy, so it compresses little.
pub(crate) fn value(random: &mut SmallRng, bytes: usize) -> Bytes {
    let mut value = Vec::with_capacity(bytes);
    while value.len() < bytes {
        // Generates eight characters at once, each in the 64 that start at '0'.
        let eight = (random.next_u64() & 0x3f3f_3f3f_3f3f_3f3f) + 0x3030_3030_3030_3030;
        let part = eight.to_ne_bytes();
        value.extend_from_slice(&part[..part.len().min(bytes - value.len())]);
    }
    Bytes::from(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    #[test]
    fn values_have_any_length_and_are_printable() {
        let mut random = SmallRng::seed_from_u64(1);
        for bytes in [0, 1, 7, 8, 9, 256] {
            let value = value(&mut random, bytes);
            assert_eq!(value.len(), bytes);
            assert!(value.iter().all(u8::is_ascii_graphic));
        }
    }
}
