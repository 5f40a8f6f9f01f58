//! Section Backup: flags that etcd does not have.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::{duration, field};

/// The continuous backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Backup {
    /// The archive; empty for no backup.
    pub backup_url: String,
    // Only a backup parses these two. Scripts around an etcd may use variables with their names.
    backup_retention: String,
    backup_interval: String,
    /// The keys of the archive.
    #[serde(deserialize_with = "field::optional_path")]
    pub backup_key_file: Option<PathBuf>,
}

impl Backup {
    /// Settings with these values of `--backup-interval` and `--backup-retention`.
    pub fn with_schedule(backup_interval: String, backup_retention: String) -> Backup {
        Backup {
            backup_url: String::new(),
            backup_retention,
            backup_interval,
            backup_key_file: None,
        }
    }

    /// The time between two uploads, and how far back a restore must be able to go.
    ///
    /// # Errors
    /// The text names the invalid flag.
    pub fn schedule(&self) -> Result<(Duration, Duration), String> {
        let Backup { backup_interval: interval, backup_retention: retention, .. } = self;
        let allowed = Duration::from_millis(1)..=Duration::from_secs(3600);
        let parsed = parse_with_days(interval).filter(|it| allowed.contains(it));
        Ok((
            parsed.ok_or(format!("invalid --backup-interval {interval:?}: write 1ms to 1h"))?,
            parse_with_days(retention).ok_or(format!(
                "invalid --backup-retention {retention:?}: write a duration such as 14d or 36h"
            ))?,
        ))
    }
}

/// Parses a Go duration, which whole days may precede.
fn parse_with_days(text: &str) -> Option<Duration> {
    let (days, rest) = match text.trim().split_once('d') {
        Some((days, "")) => (days, "0"),
        split => split.unwrap_or(("0", text.trim())),
    };
    let rest = Duration::from_nanos(duration::parse(rest).ok()?.try_into().ok()?);
    Some(Duration::from_secs(24 * 3600) * days.parse().ok()? + rest)
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "backup-url",
        Kind::Text,
        "",
        "Upload all changes to this archive: s3://, gs://, az:// or file://. Set it on all members.",
    ),
    Flag::new(
        "backup-retention",
        Kind::Text,
        "14d",
        "How far back a restore can go; 0 is for ever.",
    ),
    Flag::new("backup-interval", Kind::Text, "1s", "Time between two uploads of changes."),
    Flag::new(
        "backup-key-file",
        Kind::Text,
        "",
        "File with keys of 32 bytes in base64, one a line. The first encrypts the archive.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_needs_a_unit_and_may_have_days() {
        let hours = |text| parse_with_days(text).map(|it| it.as_secs() / 3600);
        assert_eq!(["14d", "1d12h", "36h", "0"].map(hours), [336, 36, 36, 0].map(Some));
        assert_eq!(["14", "", "d", "-1d", "-1h", "2w"].map(hours), [None; 6]);
    }
}
