//! Lets a member notice that its timeline was deleted while it did not run. Each upload says which objects must exist,
//! but that is of no use once all are gone.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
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
        let write = move || {
            let mut options = File::options();
            options.write(true).create(true).truncate(true).mode(0o600);
            options.open(&*path)?.write_all(format!("{bucket} {timeline}\n").as_bytes())
        };
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(path = ?self.path, %error, "cannot note the timeline of the backup");
        }
    }
}
