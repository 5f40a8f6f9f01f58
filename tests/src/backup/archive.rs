//! An archive as its users see it: through flags, variables and etcdutl.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;

use chrono::{DateTime, Utc};
use serde_json::Value;

use super::s3_server::{BUCKET, CREDENTIAL};
use super::state::State;
use crate::process::built_program;
use crate::wait::eventually;
use crate::{Client, Member};

/// A URL, with the variables that it needs.
#[derive(Debug, Clone)]
pub struct Archive {
    url: String,
    environment: Vec<(String, String)>,
}

/// Consecutive moments that an archive can restore.
#[derive(Debug, Clone)]
pub struct Span {
    /// The id of their timeline.
    pub timeline: String,
    /// Their revisions.
    pub revisions: RangeInclusive<i64>,
    /// Their times, by the clocks of the leaders.
    pub times: RangeInclusive<DateTime<Utc>>,
}

impl Archive {
    /// An archive in a directory, which is created.
    pub fn in_directory(path: &Path) -> Archive {
        std::fs::create_dir_all(path).expect("a writable directory");
        Archive { url: format!("file://{}", path.display()), environment: Vec::new() }
    }

    /// An archive at an S3 server or its proxy. With these keys no client looks for others.
    pub fn in_bucket(endpoint: SocketAddr) -> Archive {
        let environment = [
            ("AWS_ACCESS_KEY_ID", CREDENTIAL),
            ("AWS_SECRET_ACCESS_KEY", CREDENTIAL),
            ("AWS_ENDPOINT_URL_S3", &format!("http://{endpoint}")),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_REGION", "us-east-1"),
        ];
        let environment = environment.map(|(name, value)| (name.into(), value.into())).into();
        Archive { url: format!("s3://{BUCKET}/prod"), environment }
    }

    pub(super) fn at(url: String) -> Archive {
        Archive { url, environment: Vec::new() }
    }

    /// The same archive with another value of a variable.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Archive {
        self.environment.retain(|(other, _)| other != name);
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Makes a member back up to it from its next start on. For a bucket it chooses no key, unless it has a key file.
    pub fn configure(&self, member: &mut Member, interval: &str) {
        member.set_flag("--backup-url", &self.url);
        member.set_flag("--backup-interval", interval);
        member.environment.extend(self.environment.clone());
        let has_key_file = member.arguments.iter().any(|it| it.starts_with("--backup-key-file="));
        if !self.url.starts_with("file:") && !has_key_file {
            choose_no_key(member);
        }
    }

    /// `etcdutl backup` with these arguments and the URL.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(built_program("etcdutl"));
        command.env_clear().envs(self.environment.clone());
        command.arg("backup").args(arguments).arg(&self.url);
        command
    }

    /// Runs [`Archive::command`]. Returns its stdout, or all its output if it fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.command(arguments).output().expect("etcdutl is built");
        let [out, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        if output.status.success() { Ok(out.into()) } else { Err(format!("{out}{error}")) }
    }

    /// The restorable revisions, each range with its timeline.
    pub fn ranges(&self) -> Vec<(String, RangeInclusive<i64>)> {
        self.spans().into_iter().map(|span| (span.timeline, span.revisions)).collect()
    }

    /// What `etcdutl backup describe` lists as restorable.
    pub fn spans(&self) -> Vec<Span> {
        let text = self.run(&["describe", "--write-out=json"]).unwrap_or("[]".to_owned());
        let mut spans = Vec::new();
        for timeline in serde_json::from_str::<Vec<Value>>(&text).expect("JSON") {
            for range in timeline["ranges"].as_array().expect("ranges") {
                let revision = |end: &str| range[end]["revision"].as_i64().expect("a revision");
                let time = |end: &str| {
                    range[end]["time"].as_str().and_then(|it| it.parse().ok()).expect("a time")
                };
                spans.push(Span {
                    timeline: timeline["timeline"].as_str().expect("an id").to_owned(),
                    revisions: revision("from")..=revision("to"),
                    times: time("from")..=time("to"),
                });
            }
        }
        spans
    }

    /// Waits until a range ends at this revision, and returns its timeline.
    #[track_caller]
    pub fn wait_for(&self, revision: i64) -> String {
        eventually(&format!("revision {revision} in the archive"), || {
            Some(self.ranges().into_iter().rfind(|(_, range)| *range.end() == revision)?.0)
        })
    }

    /// Restores the data directory of a member, for the cluster that its flags name.
    pub fn restore(&self, member: &Member, arguments: &[&str]) -> Result<String, String> {
        let flags = ["--data-dir", "--name", "--initial-cluster"].map(|it| [it, member.flag(it)]);
        self.run(&[&["restore"], flags.as_flattened(), arguments].concat())
    }

    /// Restores a state as it was, with its revision and its users, starts a member on the result, and reads from it.
    #[track_caller]
    pub fn with_restored<T>(&self, arguments: &[&str], read: impl FnOnce(&Client) -> T) -> T {
        let home = tempfile::tempdir().expect("a temporary directory");
        let mut member = Member::standalone(home.path());
        self.restore(&member, &[&["--bump-revision=0", "--old-users"], arguments].concat())
            .expect("a restore");
        read(&member.start_serving())
    }

    /// The state of a restored member.
    #[track_caller]
    pub fn restored(&self, arguments: &[&str]) -> State {
        self.with_restored(arguments, |client| State::read(client, 0).expect("its state"))
    }
}

/// Gives a member the key file with which an operator chooses an unencrypted archive.
pub fn choose_no_key(member: &mut Member) {
    let file = member.data_dir.with_extension("backup-key");
    std::fs::write(&file, "none").expect("a writable directory");
    member.set_flag("--backup-key-file", &file.to_string_lossy());
}
