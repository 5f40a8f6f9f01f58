//! Looks up many rows in the order of their keys. It reads only their blocks, and neighbouring ones together.

use std::ops::ControlFlow;

use etcd_disk::Error;

use crate::block_reader::{BlockReader, READ_BYTES};
use crate::contents::{BlockLocation, Contents};
use crate::indexed_file::IndexedFile;

impl Contents {
    /// Passes the index and the value of each key to `visit`, until that breaks or a row is missing.
    /// Returns the number of calls. The keys must be distinct and ascending.
    pub fn look_up_sorted<const N: usize>(
        &self,
        keys: &[[u8; N]],
        mut visit: impl FnMut(usize, &[u8]) -> ControlFlow<()>,
    ) -> Result<usize, Error> {
        BlockReader::with(|reader| {
            let mut found = 0;
            while let Some(first) = keys.get(found) {
                let (mut location, mut blocks, before) = (self.seek(first), 1, found);
                if let BlockLocation::Block { file, block } = location
                    && let Some(file) = self.file(file)
                {
                    blocks = wanted_blocks(file, block, &keys[found..]);
                    // After an error, the blocks are read one by one.
                    let _ = reader.load(file, block, block + blocks - 1);
                }
                for _ in 0..blocks {
                    let Some(rows) = self.rows(location, reader)? else { break };
                    for row in rows.live() {
                        if row.key == keys[found] {
                            rows.check(row.key)?;
                            found += 1;
                            if visit(found - 1, row.value).is_break() || found == keys.len() {
                                return Ok(found);
                            }
                        }
                    }
                    location = self.next(location);
                }
                if found == before {
                    break;
                }
            }
            Ok(found)
        })
    }
}

/// How many blocks from `first` on fit into one read, and each hold one of the ascending `keys`.
fn wanted_blocks<const N: usize>(file: &IndexedFile, first: usize, mut keys: &[[u8; N]]) -> usize {
    let start = file.blocks[first].offset;
    // The greatest key of the last block is unknown, so that block gets a read of its own.
    let following = file.blocks[first + 1..].windows(2).take_while(|pair| {
        let (from, until) = (pair[0].first_key.as_bytes(), pair[1].first_key.as_bytes());
        keys = &keys[keys.partition_point(|key| &key[..] < from)..];
        pair[1].offset - start <= READ_BYTES && keys.first().is_some_and(|key| &key[..] < until)
    });
    1 + following.count()
}
