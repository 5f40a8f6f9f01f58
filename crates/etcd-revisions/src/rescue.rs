//! Recovers what it can of a block that has failed a read. It changes nothing on disk, since the
//! failure may pass.

use std::ops::ControlFlow;

use bytes::{Buf as _, Bytes};
use etcd_disk::Error;

use crate::block::{self, HEADER_LEN, ROW_HEADER_LEN, Row, Rows, push_row};
use crate::damage::{BlockDamage, LostRow};
use crate::indexed_file::IndexedFile;

/// The longest block in which a flipped bit is corrected. Longer ones have a single row.
const CORRECTED_BYTES_MAX: usize = 2 * block::BLOCK_BYTES;

/// The rows of a damaged block. Lost ones have their key and length, but not their value.
#[derive(Debug)]
pub(crate) struct Rescued {
    pub(crate) rows: Vec<u8>,
    pub(crate) damage: BlockDamage,
}

impl IndexedFile {
    /// Reads a block again after `error`, and records what it has lost.
    ///
    /// # Errors
    /// `error`, if it is no damage, or if live rows of the block cannot be identified.
    #[cold]
    pub(crate) fn rescue(&self, block: usize, error: Error) -> Result<Rescued, Error> {
        if !error.is_damage() {
            return Err(error);
        }
        let (rows, lost) = self.recover_rows(block).unzip();
        let damage = BlockDamage { error, lost };
        if self.file.damage.lock().blocks.insert(block, damage.clone()).is_none() {
            let (path, offset) = (self.file.path.display(), self.blocks[block].offset);
            let has_loss = self.has_loss(block, &damage);
            tracing::warn!(%path, offset, has_loss, "found a damaged block of revisions");
        }
        match rows {
            None if self.has_live_rows(block) => Err(damage.error),
            rows => Ok(Rescued { rows: rows.unwrap_or_default(), damage }),
        }
    }

    fn recover_rows(&self, block: usize) -> Option<(Vec<u8>, Vec<LostRow>)> {
        let (number, offset) = (self.file.number, self.blocks[block].offset);
        let mut bytes = vec![0; (self.block_end(block) - offset) as usize];
        let is_read = self.file.read(&mut bytes, offset).is_ok();
        if !is_read {
            self.file.read_readable(&mut bytes, offset);
        }
        let verified = |bytes: &[u8]| {
            let rows = block::verify(bytes, number, offset)?;
            self.is_well_formed(block, rows).then(|| (rows.to_vec(), Vec::new()))
        };
        if let Some(intact) = verified(&bytes) {
            return Some(intact);
        }
        let corrected = self.correct_one_bit(block, &bytes);
        // A correction of a long block is too likely to be wrong, so it is used only to identify
        // the lost row.
        let trusted = corrected.as_deref().filter(|it| it.len() <= CORRECTED_BYTES_MAX);
        let checked = || self.check_rows_by_index(block, bytes.get(HEADER_LEN..)?);
        trusted.and_then(verified).or_else(checked).or_else(|| {
            let corrected = corrected.as_deref().filter(|_| is_read)?;
            let is_summary_verified = verified(corrected).is_some();
            let rows = corrected.get(HEADER_LEN..)?;
            let lost = self.row_numbers(block).zip(Rows::new(rows));
            let lost =
                lost.map(|(number, row)| LostRow { is_summary_verified, ..lost_row(number, row) });
            self.is_well_formed(block, rows).then(|| (rows.to_vec(), lost.collect()))
        })
    }

    /// The block, corrected if it has one flipped bit; `None` if another member has a copy of it.
    fn correct_one_bit(&self, block: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut corrected, offset) = (bytes.to_vec(), self.blocks[block].offset);
        if !self.file.damage.lock().is_only_copy {
            return None;
        }
        if !self.file.is_compressed() {
            block::correct_one_bit(&mut corrected, self.file.number, offset);
        } else if bytes.len() <= CORRECTED_BYTES_MAX
            && !self.file.damage.lock().uncorrectable.contains(&block)
            && !self.file.read_with_corrected_frame(&mut corrected, offset)
        {
            self.file.damage.lock().uncorrectable.insert(block);
            corrected.copy_from_slice(bytes);
        }
        Some(corrected)
    }

    /// Whether the rows fill the block, and their keys fit between its neighbours.
    fn is_well_formed(&self, block: usize, rows: &[u8]) -> bool {
        let mut rows = Rows::new(rows);
        let keys: Vec<_> = rows.by_ref().map(|row| row.key).collect();
        let next = self.blocks.get(block + 1).map(|next| next.first_key.as_bytes());
        rows.remaining().is_empty()
            && keys.len() == self.row_numbers(block).len()
            && keys.first() == Some(&self.blocks[block].first_key.as_bytes())
            && keys.into_iter().chain(next).is_sorted_by(|a, b| a < b)
    }

    /// Verifies each row by its own checksum in the index file; `None` if that lacks the block.
    fn check_rows_by_index(&self, block: usize, bytes: &[u8]) -> Option<(Vec<u8>, Vec<LostRow>)> {
        let (wanted, index) = (self.row_numbers(block), self.index_file().read());
        if index.coverage.rows < wanted.end {
            return None;
        }
        let (mut rows, mut lost) = (Vec::new(), Vec::new());
        index.visit_rows(|number, Row { key, value: mut entry }| {
            if number >= wanted.end {
                return Some(ControlFlow::Break(()));
            }
            if number >= wanted.start {
                let (len, checksum) = (entry.try_get_u32_le().ok()?, entry.try_get_u32_le().ok()?);
                let value = bytes.get(rows.len() + ROW_HEADER_LEN + key.len()..)?;
                let value = value.get(..len as usize)?;
                if crc32c::crc32c_append(crc32c::crc32c(key), value) != checksum {
                    lost.push(lost_row(number, Row { key, value: entry }));
                }
                push_row(&mut rows, key, value);
            }
            Some(ControlFlow::Continue(()))
        })?;
        Some((rows, lost))
    }

    fn has_loss(&self, block: usize, damage: &BlockDamage) -> bool {
        match &damage.lost {
            Some(rows) => rows.iter().any(|row| !self.deleted.contains(row.number)),
            None => self.has_live_rows(block),
        }
    }

    /// The damaged blocks that have lost live rows.
    pub(crate) fn losses(&self) -> Vec<(usize, BlockDamage)> {
        let damage = self.file.damage.lock();
        // The active file may have grown since this view of it.
        let known = damage.blocks.range(..self.blocks.len());
        let losses = known.filter(|(block, damage)| self.has_loss(**block, damage));
        losses.map(|(block, damage)| (*block, damage.clone())).collect()
    }

    /// Whether a live row is known to be lost.
    pub fn has_losses(&self) -> bool {
        !self.losses().is_empty()
    }

    /// Whether any block has failed a read.
    pub fn is_damaged(&self) -> bool {
        !self.file.damage.lock().blocks.is_empty()
    }

    /// Whether a copy of the live rows would leave all damage behind.
    pub(crate) fn is_repairable(&self) -> bool {
        self.is_damaged() && !self.has_losses()
    }
}

fn lost_row(number: u32, row: Row<'_>) -> LostRow {
    let [key, summary] = [row.key, row.value].map(Bytes::copy_from_slice);
    LostRow { key, summary, is_summary_verified: true, number }
}
