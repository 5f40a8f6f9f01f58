//! Section Backup: flags that etcd does not have.

use std::path::PathBuf;
use std::time::Duration;

use etcd_input::quote;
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
    // These two are parsed only if a backup is configured, because scripts around an etcd may use
    // the same variable names for something else.
    backup_retention: String,
    backup_interval: String,
    /// The file with the archive's encryption keys.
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
        let retention = retention.split_once(WAS).map_or(&**retention, |(own, _)| own);
        self.replaced_retention()?;
        let allowed = Duration::from_millis(1)..=Duration::from_secs(3600);
        let parsed = parse_with_days(interval).filter(|it| allowed.contains(it));
        Ok((
            parsed
                .ok_or(format!("invalid --backup-interval {}: write 1ms to 1h", quote(interval)))?,
            parse_retention(retention)?,
        ))
    }

    /// The previous retention, as the `14d` in `--backup-retention=36h,was=14d`. By naming it, an
    /// operator confirms that it is to be shortened.
    ///
    /// # Errors
    /// The text names the invalid flag.
    pub fn replaced_retention(&self) -> Result<Option<Duration>, String> {
        self.backup_retention.split_once(WAS).map(|(_, old)| parse_retention(old)).transpose()
    }
}

const WAS: &str = ",was=";
/// The days of each unit. Months and years have their maximum length, so that nothing expires too
/// early.
const DAYS: [(char, u32); 4] = [('y', 366), ('M', 31), ('w', 7), ('d', 1)];

fn parse_retention(text: &str) -> Result<Duration, String> {
    parse_with_days(text).ok_or(format!(
        "invalid --backup-retention {}: write a duration such as 36h, 14d, 2w, 6M or 1y",
        quote(text)
    ))
}

/// Parses a Go duration, which whole years, months, weeks and days may precede.
fn parse_with_days(text: &str) -> Option<Duration> {
    let (mut rest, mut days) = (text.trim(), None);
    for (unit, length) in DAYS {
        if let Some((count, after)) = rest.split_once(unit) {
            let before: u32 = days.unwrap_or(0);
            days = Some(before.checked_add(length.checked_mul(count.parse().ok()?)?)?);
            rest = after;
        }
    }
    let nanos = if rest.is_empty() && days.is_some() { 0 } else { duration::parse(rest).ok()? };
    Some(
        Duration::from_hours(24) * days.unwrap_or(0) + Duration::from_nanos(nanos.try_into().ok()?),
    )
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
        "File with keys of 32 bytes in base64, one a line. The first encrypts the archive.\n    \
         A bucket needs this file. The word none in it stands for no encryption.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_needs_a_unit_and_may_have_days() {
        let hours = |text| parse_with_days(text).map(|it| it.as_secs() / 3600);
        assert_eq!(["14d", "1d12h", "36h", "0"].map(hours), [336, 36, 36, 0].map(Some));
        assert_eq!(["2w", "6M", "1y1d"].map(hours), [14, 186, 367].map(|days| Some(days * 24)));
        assert_eq!(["14", "", "d", "-1d", "-1h", "1d1w"].map(hours), [None; 6]);
    }
}
