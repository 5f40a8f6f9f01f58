//! The directory in which a snapshot is assembled, by one transfer or by several.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use etcd_metrics::Stopwatch;
use etcd_proto::raftpb::{FileData, HeldFile, OfferedFile};
use tokio_util::sync::CancellationToken;

use super::digests;
use super::offer::Missing;
use crate::Metrics;
use crate::peers::snapshot::{ScratchDirectory, invalid};

/// A file is synced whenever it has grown by this much. A longer sync would delay others on the same disk.
const SYNC_BYTES: u64 = 4 << 20;

/// A partial snapshot. It must be dropped after any error, which removes it.
///
/// Invariant: a complete file is synced, and is never written to: it may be a link to a file of the state.
pub(super) struct Staging {
    /// Declared before `directory`: its file is closed before it is removed.
    missing: Missing,
    directory: ScratchDirectory,
    /// The latest offer. Invariant: the directory has no other files.
    files: Vec<OfferedFile>,
    /// Invariant: with `has_same_tag`, the bytes on disk are a prefix of the offered file.
    held: Vec<HeldFile>,
}

impl Staging {
    pub(super) fn create(path: PathBuf) -> io::Result<Staging> {
        let directory = ScratchDirectory(path);
        fs::create_dir_all(directory.path())?;
        Ok(Staging { missing: Missing::default(), directory, files: Vec::new(), held: Vec::new() })
    }

    /// Begins a transfer. Keeps the files that have an offered name and size, and takes more of these from `own`, a
    /// checkpoint of this member's state.
    pub(super) fn accept(
        &mut self,
        files: Vec<OfferedFile>,
        own: Option<&Path>,
    ) -> io::Result<Vec<HeldFile>> {
        check_offer(&files)?;
        self.missing = Missing::default();
        let mut held = vec![HeldFile::default(); files.len()];
        for (old, was_held) in self.files.iter().zip(&self.held) {
            let path = self.directory.path().join(&old.name);
            let Some(length) = length_of(&path)? else { continue };
            match files.binary_search_by(|file| file.name.cmp(&old.name)) {
                Ok(at) if files[at].size == old.size && length > 0 => {
                    let has_same_tag =
                        was_held.has_same_tag && !old.tag.is_empty() && old.tag == files[at].tag;
                    held[at] = HeldFile { length, has_same_tag };
                }
                _ => fs::remove_file(path)?,
            }
        }
        for (file, held) in files.iter().zip(&mut held) {
            if let Some(own) = own.map(|own| own.join(&file.name))
                && (held.length == 0 && file.size > 0)
                && length_of(&own)? == Some(file.size)
            {
                fs::rename(own, self.directory.path().join(&file.name))?;
                held.length = file.size;
            }
        }
        (self.files, self.held) = (files, held.clone());
        Ok(held)
    }

    pub(super) fn digests(&self, cancel: &CancellationToken) -> io::Result<Vec<Bytes>> {
        digests::compute(self.directory.path(), &self.files, &self.held, cancel)
    }

    /// Removes the files that differ from the sender's. Returns the number of missing bytes.
    pub(super) fn resume_at(&mut self, offsets: &[u64]) -> io::Result<u64> {
        if offsets.len() != self.files.len() {
            return Err(invalid("a wrong number of offsets"));
        }
        for ((file, held), offset) in self.files.iter().zip(&mut self.held).zip(offsets) {
            let path = self.directory.path().join(&file.name);
            match *offset {
                0 if file.size == 0 => File::create_new(path)?.sync_all()?,
                offset if offset == held.length => {}
                0 => fs::remove_file(path)?,
                _ => return Err(invalid("a wrong offset")),
            }
            held.has_same_tag = true;
        }
        self.missing = Missing::new(self.directory.path(), &self.files, offsets);
        Ok(self.missing.bytes())
    }

    /// Writes the next bytes. Returns the number of those that are still missing.
    pub(super) fn write(&mut self, chunk: &FileData, metrics: &Metrics) -> io::Result<u64> {
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(invalid("a wrong checksum"));
        }
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        self.missing.advance(chunk.data.len(), &options, |file, rest, within| {
            let end = rest.start + within.len() as u64;
            file.write_all_at(&chunk.data[within], rest.start)?;
            if end == rest.end || end / SYNC_BYTES > rest.start / SYNC_BYTES {
                let started = Stopwatch::start();
                file.sync_all()?;
                metrics.snapshot_syncs.record_duration(started.elapsed());
            }
            Ok(())
        })?;
        Ok(self.missing.bytes())
    }

    /// Makes the directory durable. No bytes may be missing.
    pub(super) fn finish(self) -> io::Result<ScratchDirectory> {
        File::open(self.directory.path())?.sync_all()?;
        Ok(self.directory)
    }
}

fn check_offer(files: &[OfferedFile]) -> io::Result<()> {
    // No file outside the directory may be written.
    let is_plain = |name: &str| Path::new(name).file_name().is_some_and(|last| last == name);
    if !files.iter().all(|file| is_plain(&file.name)) {
        return Err(invalid("a file name with a path"));
    }
    if !files.is_sorted_by(|one, other| one.name < other.name) {
        return Err(invalid("file names out of order"));
    }
    let total = files.iter().try_fold(0_u64, |total, file| total.checked_add(file.size));
    total.map(drop).ok_or_else(|| invalid("an impossible size"))
}

/// The length of a file; `None` if it does not exist.
fn length_of(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        metadata => Ok(Some(metadata?.len())),
    }
}

#[cfg(test)]
#[path = "staging_tests.rs"]
mod tests;
