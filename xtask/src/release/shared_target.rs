//! Takes over a target directory that `.ci/run` has last used for another checkout.
//!
//! Cargo compares file times, so it would take that checkout's later build for this one's.

use std::fs::{self, File};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result};

use super::sources::Sources;

/// In the target directory. It has the path of the checkout.
const MARKER: &str = "last-checkout";

/// Makes the sources newer than the other checkout's build. Returns whether there was one.
pub(super) fn take_over(target: &Path, sources: &Sources) -> Result<bool> {
    let Ok(last) = fs::read_to_string(target.join(MARKER)) else { return Ok(false) };
    if Path::new(last.trim_end()).canonicalize().ok() == Some(sources.root.canonicalize()?) {
        return Ok(false);
    }
    say!("{} has the build of {}: the workspace compiles again", target.display(), last.trim_end());
    let paths = sources.files.iter().map(|file| sources.root.join(&file.path));
    for path in paths.filter(|path| path.is_file()) {
        let touched = File::open(&path).and_then(|file| file.set_modified(SystemTime::now()));
        touched.with_context(|| format!("touching {}", path.display()))?;
    }
    fs::write(target.join(MARKER), format!("{}\n", sources.root.display()))?;
    Ok(true)
}
