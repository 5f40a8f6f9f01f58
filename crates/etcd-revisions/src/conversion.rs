//! Converts a closed revision file between its plain and its compressed form.
//!
//! The other form is written to a temporary file, synced, and renamed over the original. Both read
//! the same, so it does not matter which one a crash leaves.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use etcd_disk::Error;
use etcd_disk::free_space::{self, Reserve};

use crate::block::HEADER_LEN;
use crate::block_reader::BlockReader;
use crate::compressed::{CompressedWriter, Compressor};
use crate::file_names::{self, FileKind};
use crate::indexed_file::IndexedFile;
use crate::row_file::RowFile;

/// The length of a dictionary. It stays in memory once its file was read.
const DICTIONARY_BYTES: usize = 48 << 10;
/// How many blocks are sampled, for the dictionary and for the trial of it.
const SAMPLES: usize = 12;
/// A file is compressed only if the samples shrink by this factor.
const RATIO_MIN: usize = 2;

/// The other form of a file, under a temporary name. It is removed unless it is installed.
pub struct Replacement {
    path: PathBuf,
    file: File,
}

impl Drop for Replacement {
    fn drop(&mut self) {
        file_names::remove(&self.path);
    }
}

impl Replacement {
    /// Compresses a plain file; `None` if that would save too little.
    pub fn compressed(
        source: &IndexedFile,
        reserve: Reserve,
    ) -> Result<Option<Replacement>, Error> {
        let Some((compressor, bytes)) = sample(source)? else { return Ok(None) };
        let target = Replacement::create(&source.file, bytes, reserve)?;
        let failed = |error| Error::from_io(&target.path, &error);
        let mut writer = CompressedWriter::new(&target.file, compressor).map_err(failed)?;
        let mut reader = BlockReader::default();
        for block in 0..source.blocks.len() {
            writer.add(reader.read_with_header(source, block)?).map_err(failed)?;
        }
        writer.finish().and_then(|()| target.file.sync_data()).map_err(failed)?;
        Ok(Some(target))
    }

    /// Decompresses the first `bytes` of a compressed file. After a crash the file may be longer
    /// than that.
    pub fn plain(source: &RowFile, bytes: u64) -> Result<Replacement, Error> {
        let target = Replacement::create(source, bytes, Reserve::Small)?;
        let failed = |error| Error::from_io(&target.path, &error);
        let (mut writer, mut block) = (BufWriter::with_capacity(1 << 20, &target.file), Vec::new());
        let blocks = source.compressed_blocks()?.into_iter();
        for range in blocks.take_while(|range| u64::from(range.start) < bytes) {
            block.resize(range.len(), 0);
            source.read(&mut block, range.start)?;
            source.verify_block(&block, range.start)?;
            writer.write_all(&block).map_err(failed)?;
        }
        writer.flush().and_then(|()| target.file.sync_data()).map_err(failed)?;
        drop(writer);
        Ok(target)
    }

    fn create(source: &RowFile, bytes: u64, reserve: Reserve) -> Result<Replacement, Error> {
        let path = source.path_of(FileKind::Temporary);
        free_space::check(path.parent().unwrap_or(&path), bytes, reserve)?;
        let file = File::options().create_new(true).read(true).write(true).open(&path);
        Ok(Replacement { file: file.map_err(|error| Error::from_io(&path, &error))?, path })
    }

    /// Renames the file over `original`. Readers that have the original open are not affected.
    pub fn install(self, original: &RowFile) -> Result<RowFile, Error> {
        let failed = |error| Error::from_io(&self.path, &error);
        let file = self.file.try_clone().map_err(failed)?;
        let new = RowFile::new(original.number, original.path.clone(), file)?;
        fs::rename(&self.path, &original.path).map_err(failed)?;
        new.set_coverage(original.coverage());
        Ok(new)
    }
}

/// Makes a dictionary of some blocks, and tries it on others; `None` if they shrink too little.
/// Also estimates the length of the compressed file.
fn sample(file: &IndexedFile) -> Result<Option<(Compressor, u64)>, Error> {
    let (mut reader, mut dictionary) = (BlockReader::default(), Vec::new());
    let block = |half_steps: usize| half_steps * file.blocks.len() / (2 * SAMPLES);
    // The stride spreads the samples over the file, even if the first few fill the dictionary.
    for sample in (0..SAMPLES).map(|sample| sample * 5 % SAMPLES) {
        // Rows start with the length of a short key, and so not with the magic number of zstd's
        // structured dictionaries.
        let rows = reader.read(file, block(2 * sample))?;
        let room = (DICTIONARY_BYTES - dictionary.len()).min(DICTIONARY_BYTES / 3);
        dictionary.extend_from_slice(&rows[..rows.len().min(room)]);
    }
    let mut compressor = Compressor::new(dictionary);
    let (mut plain, mut compressed) = (0, 0);
    for sample in 0..SAMPLES {
        let rows = reader.read(file, block(2 * sample + 1))?;
        plain += rows.len();
        compressed += HEADER_LEN + compressor.compress(rows).len();
    }
    let bytes = DICTIONARY_BYTES as u64 + u64::from(file.bytes) * compressed as u64 / plain as u64;
    Ok((compressed * RATIO_MIN <= plain).then_some((compressor, bytes)))
}
