//! Compiles the simulation's library.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::preloaded;
use crate::process::profile_directory;

pub(super) const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/simulation");
pub(super) const FLAGS: [&str; 4] = ["-std=c23", "-D_GNU_SOURCE", "-O2", "-g"];

/// Returns `target/simulation`, which it creates if need be.
pub(super) fn directory() -> Result<PathBuf> {
    let directory = profile_directory().with_file_name("simulation");
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

/// Returns the library in `directory`, and compiles it unless it is there for the present sources.
pub(super) fn provide(directory: &Path) -> Result<PathBuf> {
    let entries = fs::read_dir(SOURCES).with_context(|| format!("reading {SOURCES}"))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|file| has_extension(file, "c") || has_extension(file, "h"));
    files.sort();
    let mut hasher = DefaultHasher::new();
    FLAGS.hash(&mut hasher);
    for file in &files {
        fs::read(file)?.hash(&mut hasher);
    }
    let library = directory.join(format!("library-{:016x}.so", hasher.finish()));
    // Tests start several launchers at once, and compiling takes seconds.
    let lock = File::create(directory.join("library.lock"))?;
    lock.lock()?;
    if !library.exists() {
        let compiled = directory.join("library.unfinished");
        files.retain(|file| has_extension(file, "c"));
        preloaded::compile_all(&files, &compiled, &FLAGS);
        fs::rename(compiled, &library)?;
    }
    Ok(library)
}

fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|own| own == extension)
}
