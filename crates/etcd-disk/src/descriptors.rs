//! Waits out a shortage of file descriptors, which is no error of the disk.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

const PAUSE: Duration = Duration::from_millis(50);
/// The wait ends after this many pauses, which take a minute. A longer shortage may be a leak that
/// only a restart ends.
const MAX_PAUSES: u32 = 1200;
/// About how many files RocksDB opens for a flush and the compaction after it.
const FLUSH_FILES: usize = 8;

/// Calls `open` until it does not fail for lack of descriptors.
pub fn retry_open<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let is_shortage = |error: &io::Error| {
        matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
    };
    for pause in 0..MAX_PAUSES {
        match open() {
            Err(error) if is_shortage(&error) => {
                if pause == 0 {
                    tracing::warn!(%error, "writes wait for a free file descriptor");
                }
                std::thread::sleep(PAUSE);
            }
            opened => return opened,
        }
    }
    open()
}

/// Makes the names in a directory durable. Waits for a descriptor if there is none.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    retry_open(|| File::open(directory))?.sync_all()
}

/// Waits until RocksDB can open its files. It does not recover from a flush that has failed.
pub fn wait_for_flush(directory: &Path) -> io::Result<()> {
    let open_all =
        || (0..FLUSH_FILES).map(|_| File::open(directory)).collect::<io::Result<Vec<_>>>();
    retry_open(open_all).map(drop)
}
