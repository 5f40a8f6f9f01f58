//! One run of the command: it tries each open part once, and keeps the record and the report up to date.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::part::Part;
use super::progress::{Made, Progress};
use super::record::{Attempt, Outcome, Record};
use super::sources::Sources;
use super::{execution, report};

/// The part that writes `target/dist`.
pub(super) const PACKAGES: &str = "packages";

pub(super) struct Session<'a> {
    target: &'a Path,
    /// A clean tree.
    sources: &'a Sources,
    parts: &'a [Part],
    record: Record,
    made: Made,
}

impl<'a> Session<'a> {
    pub(super) fn open(target: &'a Path, sources: &'a Sources, parts: &'a [Part]) -> Result<Self> {
        Ok(Session { target, sources, parts, record: Record::open(target)?, made: Made::new() })
    }

    /// Runs the parts whose names begin with one of the `starts`, or all. Fails unless all parts have passed.
    pub(super) fn run(mut self, starts: &[String]) -> Result<()> {
        let mut waiting = self.select(starts)?;
        self.look_at_files(|_| true)?;
        self.write_report()?;
        say!("{}", report::summary(&self.sources.commit, &self.progress()));
        say!("The report is {}", self.dist().join(report::FILE).display());
        while let Some((part, key)) = self.next(&waiting) {
            waiting.remove(part.name.as_str());
            self.attempt(part, key)?;
        }
        self.look_at_files(|_| true)?;
        self.write_report()?;
        let progress = self.progress();
        let summary = report::summary(&self.sources.commit, &progress);
        ensure!(
            progress.is_complete(),
            "{summary}. See {}",
            self.dist().join(report::FILE).display()
        );
        say!("{summary}. The release is in {}", self.dist().display());
        Ok(())
    }

    /// Returns the names of the chosen parts, and of all that they need.
    fn select(&self, starts: &[String]) -> Result<BTreeSet<&'a str>> {
        for start in starts {
            let is_known = self.parts.iter().any(|part| part.name.starts_with(start));
            let names = Vec::from_iter(self.parts.iter().map(|part| part.name.as_str()));
            ensure!(is_known, "no part's name starts with {start}. They are {}", names.join(", "));
        }
        let mut names = BTreeSet::new();
        for part in self.parts.iter().rev() {
            let is_named = starts.is_empty() || starts.iter().any(|it| part.name.starts_with(it));
            if is_named || names.contains(part.name.as_str()) {
                names.extend(part.needs.iter().chain([&part.name]).map(String::as_str));
            }
        }
        Ok(names)
    }

    fn progress(&self) -> Progress<'_> {
        Progress::new(self.parts, self.sources, &self.record, &self.made)
    }

    fn next(&self, waiting: &BTreeSet<&str>) -> Option<(&'a Part, String)> {
        let progress = self.progress();
        let next = progress.next(waiting)?;
        Some((self.parts.iter().find(|it| it.name == next.part.name)?, next.key.clone()?))
    }

    /// Runs one part. Fails only if no further part can run.
    fn attempt(&mut self, part: &Part, key: String) -> Result<()> {
        let before = Sources::read(&self.sources.root)?;
        self.require_same_commit(&before)?;
        let number = self.record.attempts.len();
        let log = format!("{number:03}-{}.log", part.name.replace(':', "-"));
        let path = self.record.logs().join(&log);
        say!("== {}: {}", part.name, path.display());
        self.record.attempts.push(Attempt {
            part: part.name.clone(),
            key,
            commit: self.sources.commit.clone(),
            outcome: Outcome::Unfinished("it was stopped, or is still running".to_owned()),
            seconds: 0,
            log,
        });
        self.record.save()?;
        self.write_report()?;

        let (start, taken) = (Instant::now(), self.made.clone());
        let mut outcome = execution::run(part, &before.root, self.target, &path)?;
        let after = Sources::read(&before.root)?;
        self.look_at_files(|it| it.name == part.name || part.needs.contains(&it.name))?;
        let has_same_inputs = after.are_untouched_since(&before, part)
            && part.needs.iter().all(|need| self.made.get(need) == taken.get(need));
        if !has_same_inputs && matches!(outcome, Outcome::Passed(_)) {
            outcome = Outcome::Unfinished("what it reads has changed while it ran".to_owned());
        }
        let attempt = &mut self.record.attempts[number];
        (attempt.outcome, attempt.seconds) = (outcome, start.elapsed().as_secs());
        self.record.save()?;
        self.write_report()?;
        self.print(part);
        self.require_same_commit(&after)
    }

    /// The table is that of the commit at the start.
    fn require_same_commit(&self, now: &Sources) -> Result<()> {
        ensure!(now.commit == self.sources.commit, "the commit has changed: run this again");
        now.require_clean()
    }

    fn look_at_files(&mut self, is_chosen: impl Fn(&Part) -> bool) -> Result<()> {
        for part in self.parts.iter().filter(|part| is_chosen(part)) {
            self.made.insert(part.name.clone(), execution::digest(part, self.target)?);
        }
        Ok(())
    }

    fn print(&self, part: &Part) {
        let progress = self.progress();
        for standing in progress.0.iter().filter(|it| it.part.name == part.name) {
            let details = report::details(&self.sources.commit, standing, &progress);
            say!("{}: {}", report::verdict(standing), details.join("; "));
        }
    }

    fn dist(&self) -> PathBuf {
        self.target.join("dist")
    }

    /// The record's directory gets a copy, for a stop just after `dist` has replaced its own.
    fn write_report(&self) -> Result<()> {
        let (progress, dist) = (self.progress(), self.dist());
        let checksums = fs::read_to_string(dist.join("SHA256SUMS")).ok();
        let checksums = checksums.as_deref().filter(|_| progress.has_passed(PACKAGES));
        let text = report::text(&self.sources.commit, &progress, &self.record.logs(), checksums);
        fs::create_dir_all(&dist)?;
        self.record.replace(&self.record.directory.join(report::FILE), &text)?;
        self.record.replace(&dist.join(report::FILE), &text)
    }
}
