//! One check of a release or of a night, and its outcome.

use std::path::Path;
use std::time::Duration;

/// In a part's line, this stands for the packaged server. Its tools are beside it.
pub(super) const SERVER: &str = "$SERVER";

pub(super) struct Part {
    pub(super) name: &'static str,
    /// Variables, a program and its arguments, with spaces between them.
    pub(super) line: &'static str,
}

impl Part {
    pub(super) fn words(&self, server: Option<&Path>) -> Vec<String> {
        let server = server.map_or(SERVER.into(), Path::to_string_lossy);
        self.line.split(' ').map(|word| word.replace(SERVER, &server)).collect()
    }
}

pub(super) struct Outcome {
    pub(super) name: &'static str,
    /// Why it has not passed.
    pub(super) problem: Option<String>,
    pub(super) elapsed: Duration,
}

impl Outcome {
    /// Its row in the report.
    pub(super) fn line(&self) -> String {
        let result = self.problem.as_deref().unwrap_or("passed");
        format!("{:14}{:>7}  {result}", self.name, minutes(self.elapsed))
    }
}

pub(super) fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
