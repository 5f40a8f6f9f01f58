//! Works out which attempts still count, and which part runs next.

use std::collections::{BTreeMap, BTreeSet};

use sha1::{Digest, Sha1};

use super::part::Part;
use super::record::{Attempt, Outcome, Record};
use super::sources::Sources;

/// The digests of what parts have made, as the files are now, by the names of the parts.
pub(super) type Made = BTreeMap<String, Option<String>>;

/// Where one part stands.
pub(super) struct Standing<'a> {
    pub(super) part: &'a Part,
    /// There is none until the parts that it needs have passed.
    pub(super) key: Option<String>,
    /// The attempts with this key, the newest first.
    pub(super) attempts: Vec<&'a Attempt>,
    pub(super) has_passed: bool,
    /// How it last ended, with any key.
    last_end: Option<&'a Outcome>,
}

/// The standings, in the order of the table.
pub(super) struct Progress<'a>(pub(super) Vec<Standing<'a>>);

impl<'a> Progress<'a> {
    pub(super) fn new(
        parts: &'a [Part],
        sources: &Sources,
        record: &'a Record,
        made: &Made,
    ) -> Progress<'a> {
        let mut progress = Progress(Vec::new());
        for part in parts {
            let is_ready = part.needs.iter().all(|need| progress.has_passed(need));
            let key = is_ready.then(|| key(part, sources, made));
            let attempts = record.of(&part.name).filter(|it| Some(&it.key) == key.as_ref());
            let attempts = Vec::from_iter(attempts);
            let pass = Outcome::Passed(made.get(&part.name).cloned().flatten());
            let has_passed = attempts.first().is_some_and(|attempt| attempt.outcome == pass);
            let mut outcomes = record.of(&part.name).map(|attempt| &attempt.outcome);
            let last_end = outcomes.find(|outcome| !matches!(outcome, Outcome::Unfinished(_)));
            progress.0.push(Standing { part, key, attempts, has_passed, last_end });
        }
        progress
    }

    pub(super) fn has_passed(&self, name: &str) -> bool {
        self.0.iter().any(|standing| standing.part.name == name && standing.has_passed)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.0.iter().all(|standing| standing.has_passed)
    }

    /// Chooses among the `waiting` parts: those that failed last, then the table's order, and in the end those that
    /// the machine could not run.
    pub(super) fn next(&self, waiting: &BTreeSet<&str>) -> Option<&Standing<'a>> {
        let can_run = |it: &&Standing<'_>| {
            !it.has_passed
                && it.key.is_some()
                && it.part.lacks.is_none()
                && waiting.contains(it.part.name.as_str())
        };
        self.0.iter().filter(can_run).min_by_key(|standing| match standing.last_end {
            Some(Outcome::Failed(_)) => 0,
            Some(Outcome::LeftOut(_)) if standing.part.makes.is_none() => 2,
            _ => 1,
        })
    }
}

fn key(part: &Part, sources: &Sources, made: &Made) -> String {
    let mut hash = Sha1::new_with_prefix(&part.line);
    for file in sources.read_by(part) {
        hash.update(format!("\0{}\0{}", file.path, file.object));
    }
    for need in &part.needs {
        hash.update(format!("\0{need}\0{}", made.get(need).cloned().flatten().unwrap_or_default()));
    }
    hexadecimal(hash)
}

pub(super) fn hexadecimal(hash: Sha1) -> String {
    String::from_iter(hash.finalize().iter().map(|byte| format!("{byte:02x}")))
}
