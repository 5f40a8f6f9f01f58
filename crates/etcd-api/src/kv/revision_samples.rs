//! The revisions that the store had at earlier times, and the file that keeps them across restarts.
//!
//! The file has a line for each sample, with its age in milliseconds and its revision. It is not synced: without it,
//! a member only keeps its history for longer.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

/// The most samples in a retention period, which bounds the file.
pub(super) const MAX_SAMPLES: u32 = 1000;
/// The most bytes of the file that are read. All samples take less.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Samples of the revision.
///
/// Invariant: the oldest is first, so ages never rise and revisions never fall.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RevisionSamples(VecDeque<Sample>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sample {
    /// The running time since the sample was taken.
    age: Duration,
    revision: i64,
}

impl RevisionSamples {
    /// Lets running time pass. Forgets the samples of revisions after `current`, as they are of other data.
    pub(super) fn advance(&mut self, time: Duration, current: i64) {
        self.0.retain(|sample| sample.revision <= current);
        self.0.iter_mut().for_each(|sample| sample.age = sample.age.saturating_add(time));
    }

    /// Adds a sample, unless the newest one is younger than `interval`.
    pub(super) fn add(&mut self, current: i64, interval: Duration) {
        if self.0.back().is_none_or(|newest| newest.age >= interval) {
            self.0.push_back(Sample { age: Duration::ZERO, revision: current });
        }
    }

    /// Forgets the samples that are older than `period`, except for the newest of them.
    pub(super) fn prune(&mut self, period: Duration) {
        while self.0.get(1).is_some_and(|second| second.age > period) {
            self.0.pop_front();
        }
    }

    /// The revision of the oldest sample, if that has at least this age.
    pub(super) fn oldest(&self, age: Duration) -> Option<i64> {
        self.0.front().filter(|oldest| oldest.age >= age).map(|oldest| oldest.revision)
    }

    /// Reads the file. A missing one has no samples. Blocks.
    pub(super) fn load(path: &Path) -> io::Result<RevisionSamples> {
        let mut text = String::new();
        match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            file => file?.take(MAX_FILE_BYTES).read_to_string(&mut text)?,
        };
        RevisionSamples::parse(&text).ok_or_else(|| io::Error::other("the file is damaged"))
    }

    fn parse(text: &str) -> Option<RevisionSamples> {
        let sample = |line: &str| {
            let (millis, revision) = line.strip_suffix('\n')?.split_once(' ')?;
            let age = Duration::from_millis(millis.parse().ok()?);
            Some(Sample { age, revision: revision.parse().ok()? })
        };
        let samples: VecDeque<_> = text.split_inclusive('\n').map(sample).collect::<Option<_>>()?;
        let is_sorted = samples
            .iter()
            .is_sorted_by(|one, next| one.age >= next.age && one.revision <= next.revision);
        is_sorted.then_some(RevisionSamples(samples))
    }

    /// Replaces the file. Blocks.
    pub(super) fn save(&self, path: &Path) -> io::Result<()> {
        let line = |sample: &Sample| format!("{} {}\n", sample.age.as_millis(), sample.revision);
        let text: String = self.0.iter().map(line).collect();
        let unfinished = path.with_extension("tmp");
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(&unfinished)?.write_all(text.as_bytes())?;
        fs::rename(unfinished, path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_gives_no_samples() {
        assert!(RevisionSamples::parse("2000 5\n1000 17\n").is_some());
        for text in ["2000 5\n1000 1", "2000 95\n1000 17\n", "2000 5\n9000 17\n", "\0\0\0", "5\n"] {
            assert_eq!(RevisionSamples::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn samples_of_revisions_that_the_store_lacks_are_forgotten() {
        let mut samples = RevisionSamples::parse("2000 50\n1000 70\n").expect("samples");
        samples.advance(Duration::from_secs(1), 49);
        assert_eq!(samples.oldest(Duration::ZERO), None);
    }
}
