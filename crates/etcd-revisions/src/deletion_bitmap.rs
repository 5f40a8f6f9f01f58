//! Which rows of a file are deleted. The rows themselves stay in the file until it is rewritten.

/// A bitmap over the row numbers of one file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DeletionBitmap {
    /// One bit for each row, up to the last deleted one.
    words: Vec<u64>,
    rows: u32,
    bytes: u64,
}

impl DeletionBitmap {
    pub(crate) fn contains(&self, row: u32) -> bool {
        let (word, bit) = word_and_bit(row);
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Marks a row as deleted; `bytes` is its encoded length.
    pub(crate) fn insert(&mut self, row: u32, bytes: usize) {
        let (word, bit) = word_and_bit(row);
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        if self.words[word] & bit == 0 {
            self.words[word] |= bit;
            self.rows += 1;
            self.bytes += bytes as u64;
        }
    }

    /// One more than the greatest deleted row number; zero if no row is deleted.
    pub(crate) fn end(&self) -> u32 {
        let last = (0..).zip(&self.words).filter(|(_, bits)| **bits != 0).last();
        last.map_or(0, |(word, bits): (u32, _)| (word + 1) * u64::BITS - bits.leading_zeros())
    }

    /// The number of deleted rows.
    pub(crate) fn rows(&self) -> u32 {
        self.rows
    }

    /// The encoded length of all deleted rows together.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.bytes.to_le_bytes());
        self.words.iter().for_each(|word| bytes.extend_from_slice(&word.to_le_bytes()));
    }

    /// Returns `None` if `bytes` are not an encoded bitmap.
    pub(crate) fn decode(bytes: &[u8]) -> Option<DeletionBitmap> {
        let (size, bits) = bytes.split_first_chunk::<8>()?;
        let (words, []) = bits.as_chunks::<8>() else { return None };
        let words: Vec<_> = words.iter().copied().map(u64::from_le_bytes).collect();
        let rows = words.iter().map(|word| word.count_ones()).sum();
        Some(DeletionBitmap { words, rows, bytes: u64::from_le_bytes(*size) })
    }
}

fn word_and_bit(row: u32) -> (usize, u64) {
    ((row / u64::BITS) as usize, 1 << (row % u64::BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_counts_once_and_decoding_returns_the_same_bitmap() {
        let mut deleted = DeletionBitmap::default();
        for row in [3, 64, 3, 200] {
            deleted.insert(row, 10);
        }
        assert_eq!((deleted.rows(), deleted.bytes(), deleted.end()), (3, 30, 201));
        assert_eq!(DeletionBitmap::default().end(), 0);
        let rows: Vec<_> = (0..300).filter(|row| deleted.contains(*row)).collect();
        assert_eq!(rows, [3, 64, 200]);
        let mut bytes = Vec::new();
        deleted.encode(&mut bytes);
        assert_eq!(DeletionBitmap::decode(&bytes), Some(deleted));
        assert_eq!(DeletionBitmap::decode(&bytes[1..]), None);
    }
}
