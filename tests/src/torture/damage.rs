//! Damages one file of a member, and takes the damage back.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::disk::{Disk, Trouble};

const SECTOR_BYTES: usize = 512;
/// Parts of the names of the log's segments, revision files, index files, and RocksDB's tables and list of files.
/// The kind is drawn first, so that a rare one is hit as often. All other files are one more kind.
pub(super) const KINDS: [&str; 5] = [".segment", "revisions-0", "revisions-f", ".sst", "MANIFEST"];
/// No member reads these files. RocksDB's log is one of them.
const UNREAD: [&str; 3] = ["LOG", "etcd-reserve", ".spare"];

/// A file of a member, as it was at one moment. The member must be stopped or paused while its files are read or changed.
pub(super) struct Victim {
    path: PathBuf,
    bytes: Vec<u8>,
}

/// What was done to a file.
pub(super) struct Damage {
    pub(super) description: String,
    original: Original,
}

enum Original {
    /// The open file follows renames.
    Sector {
        file: File,
        offset: u64,
        intact: Vec<u8>,
        damaged: Vec<u8>,
    },
    File(Victim),
}

impl Victim {
    /// Draws one of the files below `directory` that are not empty.
    pub(super) fn draw(directory: &Path, random: &mut StdRng) -> io::Result<Victim> {
        let mut by_kind = vec![Vec::new(); KINDS.len() + 1];
        let mut directories = vec![directory.to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory)? {
                let entry = entry?;
                let metadata = entry.metadata()?;
                let has_part = |part: &&str| entry.file_name().to_string_lossy().contains(part);
                if metadata.is_dir() {
                    directories.push(entry.path());
                } else if metadata.len() > 0 && !UNREAD.iter().any(has_part) {
                    let kind = KINDS.iter().position(has_part).unwrap_or(KINDS.len());
                    by_kind[kind].push(entry.path());
                }
            }
        }
        by_kind.retain(|files| !files.is_empty());
        let path = by_kind.choose(random).and_then(|files| files.choose(random));
        Victim::read(path.ok_or(io::ErrorKind::NotFound)?)
    }

    fn read(path: &Path) -> io::Result<Victim> {
        Ok(Victim { path: path.to_owned(), bytes: fs::read(path)? })
    }

    /// Flips a bit, zeroes a sector, or makes one unreadable. That may also happen to a member that runs.
    pub(super) fn damage_sector(self, disk: &dyn Disk, random: &mut StdRng) -> io::Result<Damage> {
        let used = self.used_bytes();
        let at = random.random_range(0..used);
        let start = at - at % SECTOR_BYTES;
        let intact = self.bytes[start..used.min(start + SECTOR_BYTES)].to_vec();
        let mut damaged = intact.clone();
        let offset = start as u64;
        let file = File::options().read(true).write(true).open(&self.path)?;
        let what = match random.random_range(0..4) {
            0 => {
                disk.begin(Trouble::BadPage { file: &self.path, offset });
                "an unreadable page"
            }
            1 => {
                damaged.fill(0);
                file.write_all_at(&damaged, offset)?;
                "a sector of zeros"
            }
            _ => {
                damaged[at - start] ^= 1 << random.random_range(0..u8::BITS);
                file.write_all_at(&damaged, offset)?;
                "a flipped bit"
            }
        };
        let description = format!("{what} at byte {at} of {}", self.path.display());
        Ok(Damage { description, original: Original::Sector { file, offset, intact, damaged } })
    }

    /// Truncates or removes the file, as the repair of a file system may.
    pub(super) fn damage_file(self, random: &mut StdRng) -> io::Result<Damage> {
        let path = self.path.display();
        let description = if random.random_ratio(1, 2) {
            let length = random.random_range(0..self.used_bytes());
            File::options().write(true).open(&self.path)?.set_len(length as u64)?;
            format!("a truncation of {path} to {length} bytes")
        } else {
            fs::remove_file(&self.path)?;
            format!("the removal of {path}")
        };
        Ok(Damage { description, original: Original::File(self) })
    }

    /// Puts these bytes in place of the present ones, as if the disk had lost all later writes.
    /// Returns `None` if the member has removed the file meanwhile.
    pub(super) fn put_back(self) -> io::Result<Option<Damage>> {
        if !self.path.exists() {
            return Ok(None);
        }
        let present = Victim::read(&self.path)?;
        fs::write(&self.path, &self.bytes)?;
        let description = format!("an older copy of {}", self.path.display());
        Ok(Some(Damage { description, original: Original::File(present) }))
    }

    /// The length without the zeros at the end, which fill most of a preallocated file. It is at least one.
    fn used_bytes(&self) -> usize {
        let is_used = |sector: &[u8]| sector != &[0; SECTOR_BYTES][..sector.len()];
        let sectors = self.bytes.chunks(SECTOR_BYTES).rposition(is_used).map_or(1, |last| last + 1);
        let bytes = &self.bytes[..self.bytes.len().min(sectors * SECTOR_BYTES)];
        bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1)
    }
}

impl Damage {
    /// Whether a member that has started may not have noticed it yet. A start checks the length of each file that it needs.
    pub(super) fn may_be_latent(&self) -> bool {
        matches!(self.original, Original::Sector { .. })
    }

    /// Restores the sector unless the member has overwritten it, or the file.
    pub(super) fn undo(&self) -> io::Result<()> {
        match &self.original {
            Original::Sector { file, offset, intact, damaged } => {
                let mut present = vec![0; damaged.len()];
                let is_there =
                    file.read_exact_at(&mut present, *offset).is_ok() && present == *damaged;
                if is_there { file.write_all_at(intact, *offset) } else { Ok(()) }
            }
            Original::File(Victim { path, bytes }) => fs::write(path, bytes),
        }
    }
}
