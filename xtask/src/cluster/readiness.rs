//! Waits until members serve, exit or time out.

use std::fs;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressStyle};

use super::client;
use super::member::Member;
use super::process;
use crate::rocksdb::tail;

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How much of a log is shown when a start fails.
const LOG_LINES: usize = 15;

/// Waits until each member responds and has a leader.
pub(crate) async fn until_serving(members: &[Member]) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let style = ProgressStyle::with_template("{spinner} {msg} ({elapsed})")?;
    let spinner = ProgressBar::new_spinner().with_style(style);
    let mut waiting: Vec<&Member> = members.iter().collect();
    loop {
        let mut not_ready = Vec::new();
        for member in waiting {
            if !serves(member).await {
                not_ready.push(member);
            }
        }
        waiting = not_ready;
        if waiting.is_empty() {
            spinner.finish_and_clear();
            return Ok(());
        }
        if let Some(ended) = waiting.iter().find(|member| !process::is_running(member)) {
            spinner.finish_and_clear();
            bail!("{} has ended instead of serving. {}", ended.name, log_tail(&ended.log));
        }
        if Instant::now() > deadline {
            spinner.finish_and_clear();
            let first = waiting[0];
            bail!(
                "{} does not serve after {READY_TIMEOUT:?}. {}",
                names(&waiting),
                log_tail(&first.log)
            );
        }
        spinner.set_message(format!("waiting until {} serves", names(&waiting)));
        spinner.tick();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn serves(member: &Member) -> bool {
    client::status(member).await.is_ok_and(|status| status.leader != 0)
}

fn names(members: &[&Member]) -> String {
    let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    names.join(", ")
}

/// Returns the log's path and last lines, for an error message.
fn log_tail(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    if text.trim().is_empty() {
        return format!("Its log {} is empty.", log.display());
    }
    format!("Its log {} ends with\n{}", log.display(), tail(&text, LOG_LINES))
}

/// Describes how a process exited.
pub(crate) fn describe(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("was ended by signal {signal}"),
        (None, Some(code)) => format!("ended with exit code {code}"),
        (None, None) => "ended".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::block_on;
    use crate::cluster::plan;
    use crate::cluster::topology::Security;

    #[test]
    fn an_early_exit_is_reported_with_the_log_tail() {
        let directory = tempfile::tempdir().unwrap();
        let mut cluster = plan::local(directory.path(), 1, 9, Security::Plain).unwrap();
        let member = &mut cluster.members[0];
        member.arguments = vec!["no such listener".into()];
        // `echo` prints its arguments and exits.
        process::start(Path::new("echo"), member).unwrap().wait().unwrap();
        let error = block_on(until_serving(&cluster.members)).unwrap_err().to_string();
        assert!(error.starts_with("m1 has ended"), "{error}");
        assert!(error.ends_with("no such listener"), "{error}");
    }

    #[test]
    fn a_missing_log_is_reported_as_empty() {
        let directory = tempfile::tempdir().unwrap();
        assert!(log_tail(&directory.path().join("log")).ends_with("is empty."));
    }
}
