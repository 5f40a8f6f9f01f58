//! Lets a member notice that its timeline was deleted while it did not run. Each upload says which objects must exist,
//! but that is of no use once all are gone. The same file shows that a member already backs up to a bucket.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::TimelineId;

/// The id of a bucket's URL, and a timeline in it.
type Place = (u32, TimelineId);

/// A file with the last timeline in which this member has seen an object. It is only a hint, and is not synced.
pub(crate) struct KnownTimeline {
    path: Arc<PathBuf>,
    /// What the file had at the start, until this process has looked at the archive.
    earlier: Mutex<Option<Place>>,
    written: Mutex<Option<Place>>,
}

impl KnownTimeline {
    /// A missing or damaged file knows none. Blocks.
    pub(crate) fn load(path: PathBuf) -> KnownTimeline {
        let place = fs::read_to_string(&path).ok().and_then(|text| {
            let (bucket, timeline) = text.strip_suffix('\n')?.split_once(' ')?;
            Some((bucket.parse().ok()?, timeline.parse().ok()?))
        });
        KnownTimeline { path: Arc::new(path), earlier: place.into(), written: place.into() }
    }

    /// Takes the first timeline that this process has found for its state, and returns whether the known one is gone.
    /// A state that has left an existing timeline gets a later fork, and a restored one another owner.
    pub(crate) fn is_gone(&self, (bucket, found): Place, is_empty: bool) -> bool {
        self.earlier.lock().take().is_some_and(|(known_bucket, known)| {
            is_empty
                && (bucket, found.owner) == (known_bucket, known.owner)
                && found.fork <= known.fork
        })
    }

    /// Notes a timeline that has an object.
    pub(crate) async fn note(&self, place @ (bucket, timeline): Place) {
        if self.written.lock().replace(place) == Some(place) {
            return;
        }
        let path = Arc::clone(&self.path);
        let line = format!("{bucket} {timeline}\n");
        if let Ok(Err(error)) = spawn_blocking(move || write(&path, &line)).await {
            tracing::warn!(path = %self.path.display(), %error, "cannot note the timeline of the backup");
        }
    }
}

/// Whether the file shows that its member has backed up to this bucket. A damaged file may have, so it counts. Blocks.
pub(crate) fn names_bucket(path: &Path, bucket: u32) -> bool {
    fs::read(path).is_ok_and(|bytes| {
        let text = String::from_utf8_lossy(&bytes);
        let named = text.split_whitespace().next().and_then(|id| id.parse::<u32>().ok());
        named.is_none_or(|named| named == bucket)
    })
}

/// Notes a bucket in which the member has seen no timeline yet. The next start depends on that, so it is synced. Blocks.
pub(crate) fn note_bucket(path: &Path, bucket: u32) -> io::Result<()> {
    write(path, &format!("{bucket}\n"))?.sync_all()?;
    File::open(path.with_file_name("."))?.sync_all()
}

fn write(path: &Path, line: &str) -> io::Result<File> {
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(line.as_bytes())?;
    Ok(file)
}
