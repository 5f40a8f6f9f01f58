//! All attempts at parts so far, and their logs. They outlast `dist`, which replaces its directory.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// In the target directory.
pub(super) const DIRECTORY: &str = "release-check";
const FILE: &str = "record.json";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    /// With the digest of what the part has made.
    Passed(Option<String>),
    Failed(String),
    /// The machine could not run all of it.
    LeftOut(String),
    /// It was stopped, or what it reads has changed meanwhile.
    Unfinished(String),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) part: String,
    pub(super) key: String,
    pub(super) commit: String,
    pub(super) outcome: Outcome,
    pub(super) seconds: u64,
    /// A file in [`Record::logs`].
    pub(super) log: String,
}

pub(super) struct Record {
    pub(super) directory: PathBuf,
    /// The oldest comes first.
    pub(super) attempts: Vec<Attempt>,
    _lock: File,
}

impl Record {
    /// Fails if another run has it open.
    pub(super) fn open(target: &Path) -> Result<Record> {
        let directory = target.join(DIRECTORY);
        let shown = directory.display();
        fs::create_dir_all(directory.join("logs")).with_context(|| format!("creating {shown}"))?;
        let lock = File::create(directory.join("lock"))?;
        lock.try_lock().with_context(|| format!("another `release` is running in {shown}"))?;
        let attempts = match fs::read(directory.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => serde_json::from_slice(&bytes?)
                .with_context(|| format!("{FILE} is damaged: remove {shown} to start anew"))?,
        };
        Ok(Record { directory, attempts, _lock: lock })
    }

    pub(super) fn logs(&self) -> PathBuf {
        self.directory.join("logs")
    }

    /// Returns the attempts at one part, the newest first.
    pub(super) fn of(&self, part: &str) -> impl Iterator<Item = &Attempt> {
        self.attempts.iter().rev().filter(move |attempt| attempt.part == part)
    }

    pub(super) fn save(&self) -> Result<()> {
        self.replace(&self.directory.join(FILE), &serde_json::to_string_pretty(&self.attempts)?)
    }

    /// Writes a file so that a kill or a power cut leaves the old or the new text.
    pub(super) fn replace(&self, path: &Path, text: &str) -> Result<()> {
        let write = || {
            let temporary = self.directory.join("unfinished");
            let mut file = File::create(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(temporary, path)
        };
        write().with_context(|| format!("writing {}", path.display()))
    }
}
