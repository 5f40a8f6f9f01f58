//! The contents of `--limits-file`, and of the file of `etcdctl tenant apply`.

mod blanks;
mod entry;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::PathBuf;

use serde::Deserialize;

use crate::file::yaml_merge::unique_keys;
use crate::file::yaml_parser::parse_yaml;
use crate::limits_file::entry::LimitsEntry;

/// Limits of single users and key prefixes. A limit is `None` if the file leaves it out, and zero if it is turned off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitsFile {
    /// By user name. Their rates replace those of the flags.
    #[serde(deserialize_with = "unique_keys")]
    pub users: BTreeMap<String, UserLimits>,
    /// Limits by key prefix. They apply in addition to those of users.
    #[serde(deserialize_with = "unique_keys")]
    pub prefixes: BTreeMap<String, PrefixLimits>,
}

/// The limits of a user at one member, and its rights. An empty entry has zero for both rates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "LimitsEntry")]
#[non_exhaustive]
pub struct UserLimits {
    /// The most ranges, puts, txns and lease grants a second.
    pub requests_per_second: Option<u64>,
    /// The most bytes of these requests and their responses a second.
    pub bytes_per_second: Option<u64>,
    /// The most watchers.
    pub max_watchers: Option<u64>,
    /// The most leases that it owns in the cluster.
    pub max_leases: Option<u64>,
    /// The prefixes that it may read.
    pub read: Option<Vec<String>>,
    /// The prefixes that it may read and write.
    pub read_write: Option<Vec<String>>,
    /// The prefix that members add to all its keys. It excludes `read` and `read_write`.
    pub keyspace: Option<String>,
    /// The file with its password.
    pub password_file: Option<PathBuf>,
}

/// The rates of a prefix at one member, and its quota in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "LimitsEntry")]
#[non_exhaustive]
pub struct PrefixLimits {
    /// The most ranges, puts and txns a second.
    pub requests_per_second: Option<u64>,
    /// The most bytes of these requests and their responses a second.
    pub bytes_per_second: Option<u64>,
    /// The most live keys under the prefix.
    pub max_keys: Option<u64>,
    /// The length of the live keys and their values.
    pub max_bytes: Option<u64>,
}

impl UserLimits {
    /// Whether it names a prefix or a password.
    pub fn has_rights(&self) -> bool {
        self.has_lists() || self.keyspace.is_some() || self.password_file.is_some()
    }

    /// Whether it has `read` or `read-write`.
    pub fn has_lists(&self) -> bool {
        self.read.is_some() || self.read_write.is_some()
    }

    /// Whether it names a rate, or is empty.
    pub fn has_rates(&self) -> bool {
        self.requests_per_second.is_some() || self.bytes_per_second.is_some()
    }
}

impl TryFrom<LimitsEntry> for PrefixLimits {
    type Error = &'static str;

    fn try_from(entry: LimitsEntry) -> Result<PrefixLimits, &'static str> {
        let user = entry.user();
        match user.has_rights() || user.max_watchers.is_some() || user.max_leases.is_some() {
            true => Err(
                "only a user can have read, read-write, keyspace, password-file, max-watchers or max-leases",
            ),
            false => Ok(entry.prefix()),
        }
    }
}

impl TryFrom<LimitsEntry> for UserLimits {
    type Error = &'static str;

    fn try_from(entry: LimitsEntry) -> Result<UserLimits, &'static str> {
        let (user, PrefixLimits { max_keys, max_bytes, .. }) = (entry.user(), entry.prefix());
        if max_keys.max(max_bytes) > Some(0) {
            return Err("only a prefix can have max-keys or max-bytes");
        }
        if user.keyspace.is_some() && user.has_lists() {
            return Err("a user with a keyspace can have neither read nor read-write");
        }
        if user != UserLimits::default() {
            return Ok(user);
        }
        Ok(UserLimits { requests_per_second: Some(0), bytes_per_second: Some(0), ..user })
    }
}

impl LimitsEntry {
    fn user(&self) -> UserLimits {
        UserLimits {
            requests_per_second: self.get(|entry| &entry.requests_per_second),
            bytes_per_second: self.get(|entry| &entry.bytes_per_second),
            max_watchers: self.get(|entry| &entry.max_watchers),
            max_leases: self.get(|entry| &entry.max_leases),
            read: self.get(|entry| &entry.read),
            read_write: self.get(|entry| &entry.read_write),
            keyspace: self.get(|entry| &entry.keyspace),
            password_file: self.get(|entry| &entry.password_file),
        }
    }

    fn prefix(&self) -> PrefixLimits {
        PrefixLimits {
            requests_per_second: self.get(|entry| &entry.requests_per_second),
            bytes_per_second: self.get(|entry| &entry.bytes_per_second),
            max_keys: self.get(|entry| &entry.max_keys),
            max_bytes: self.get(|entry| &entry.max_bytes),
        }
    }
}

/// A longer file is refused.
const MAX_FILE_BYTES: u64 = 1 << 20;

impl LimitsFile {
    /// Reads and parses a file of up to 1 MiB.
    ///
    /// # Errors
    /// As [`LimitsFile::parse`], or why it cannot be read.
    pub fn read(file: impl Read) -> Result<LimitsFile, String> {
        let bytes =
            etcd_input::read_to_end(file, MAX_FILE_BYTES).map_err(|error| error.to_string())?;
        LimitsFile::from_bytes(&bytes)
    }

    /// Like [`LimitsFile::read`], but refuses a document, section, entry or list that is blank. Lines that are
    /// commented out leave those, and must not remove permissions or exempt a user. `{}` and `[]` are accepted.
    ///
    /// # Errors
    /// As [`LimitsFile::read`], or what is blank.
    pub fn read_without_blanks(file: impl Read) -> Result<LimitsFile, String> {
        let bytes =
            etcd_input::read_to_end(file, MAX_FILE_BYTES).map_err(|error| error.to_string())?;
        let text = etcd_input::decode(&bytes).map_err(|error| error.to_string())?;
        let limits = LimitsFile::parse(&text)?;
        blanks::refuse(&text)?;
        Ok(limits)
    }

    /// Parses a file in UTF-8, or in UTF-16 with a byte order mark.
    ///
    /// # Errors
    /// As [`LimitsFile::parse`].
    pub fn from_bytes(bytes: &[u8]) -> Result<LimitsFile, String> {
        let text = etcd_input::decode(bytes).map_err(|error| error.to_string())?;
        LimitsFile::parse(&text)
    }

    /// Parses YAML or JSON.
    ///
    /// # Errors
    /// What is wrong, and in which line.
    pub fn parse(text: &str) -> Result<LimitsFile, String> {
        // A file is empty for a moment while it is overwritten.
        if text.is_empty() {
            return Err("the file is empty: write {} for no limits".to_owned());
        }
        parse_yaml(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_merge_keys_and_encodings_are_read_as_people_write_them() {
        let text = "\u{feff}
users:
  007: &rate {requests-per-second: \"50\", bytes-per-second: 500mb}
prefixes:
  <<: {/a/: {max-keys: 1}, /c/: {max-keys: 2}}
  /a/: &quota {<<: *rate, max-keys: 100_000, max-bytes: 1.5GiB}
  /b/: {max-keys: 0, <<: [{requests-per-second: 7}, *quota]}
";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let file = LimitsFile::from_bytes(bytes).expect("valid");
            assert_eq!(file.users["007"].requests_per_second, Some(50));
            let prefixes = file.prefixes.values().map(|limits| {
                [
                    limits.requests_per_second,
                    limits.bytes_per_second,
                    limits.max_keys,
                    limits.max_bytes,
                ]
                .map(Option::unwrap_or_default)
            });
            assert_eq!(
                prefixes.collect::<Vec<_>>(),
                [[50, 500_000_000, 100_000, 3 << 29], [7, 500_000_000, 0, 3 << 29], [0, 0, 2, 0]]
            );
        }
    }

    #[test]
    fn a_limit_that_would_be_lost_or_misread_is_refused_with_its_line() {
        for (text, expected) in [
            ("prefixes: {/a/: {max-keys: 1}, '/a/': {}}", "\"/a/\" is listed twice"),
            ("prefixes: { : {max-keys: 1}}", "has no name"),
            ("users: {ann: {}, ann: {}}", "\"ann\" is listed twice"),
            ("users: {नमस्ते: {}, नमस्ते: {}}", "\"नमस्ते\" is listed twice"),
            ("prefixes: {/a/: {max-keys: 1, max-keys: 2}}", "duplicate field"),
            ("users: {ann: {max-keys: 1}}", "only a prefix"),
            ("prefixes: {/a/: {read: [/a/]}}", "only a user"),
            ("prefixes: {/a/: {max-leases: 1}}", "only a user"),
            ("prefixes: {/a/: {keyspace: /a/}}", "only a user"),
            ("users: {ann: {keyspace: /a/, read: []}}", "neither read nor"),
            ("users: {ann: {keyspace: ''}}", "has no prefix"),
            ("users: {ann: {keyspace: ~}}", "has no prefix"),
            ("users: {ann: {read: /a/}}", "expected a list"),
            ("users: {ann: {read: [/a/, ~]}}", "has no prefix"),
            ("users: {ann: {read-write: [\"\", null]}}", "has no prefix"),
            ("prefixes: {/a/: {max-keys: 1.000}}", "a whole number"),
            ("prefixes: {/a/: {<<: {max-key: 1}}}", "unknown field"),
            ("prefixes: {/a/: &a {<<: *a}}", "Recursive reference"),
        ] {
            let error = LimitsFile::parse(text).expect_err(text);
            assert!(error.contains(expected) && error.contains("line 1"), "{error}");
        }
    }

    #[test]
    fn an_entry_a_section_and_the_whole_file_may_be_blank() {
        for text in ["# none\n", "---\n", "users:\nprefixes:\n"] {
            assert_eq!(LimitsFile::parse(text), Ok(LimitsFile::default()), "{text}");
        }
        let file = LimitsFile::parse("users:\n  ann:\n").expect("valid");
        assert_eq!(file.users["ann"].requests_per_second, Some(0));
    }

    #[test]
    fn the_file_of_tenant_apply_must_spell_out_what_is_empty() {
        let read = |text: &str| LimitsFile::read_without_blanks(text.as_bytes());
        for (text, expected) in [
            ("\n", "the file is empty"),
            ("# none\n", "the file is empty"),
            ("---\n", "the file is empty"),
            ("users:\n#  ann: {}\nprefixes: {}", "users is empty"),
            ("users:\n  ann:\n#    max-leases: 5\n", "users: ann is empty"),
            ("users:\n  ann:\n    read:\n#    - /a/\n", "users: ann: read is empty"),
            ("prefixes:\n  /a/:\n", "prefixes: /a/ is empty"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.starts_with(expected), "{error}");
        }
        for text in ["{}", "users: {}", "users: {007: {}, ann: {read: [''], read-write: []}}"] {
            assert_eq!(read(text), LimitsFile::parse(text));
        }
        let only_leases = read("users: {ann: {max-leases: 0}}").expect("valid");
        assert!(!only_leases.users["ann"].has_rates());
    }

    /// A file in which 3,000 users share one list of prefixes.
    fn shared_list(prefixes: &[String]) -> Result<LimitsFile, String> {
        let users: String = (0..3000).map(|number| format!(" u{number}: *a\n")).collect();
        LimitsFile::parse(&format!("users:\n a: &a {{read: [{}]}}\n{users}", prefixes.join(",")))
    }

    #[test]
    fn thousands_of_users_may_share_an_entry_unless_it_is_huge() {
        let prefixes: Vec<String> = (0..8000).map(|number| format!("/{number}/")).collect();
        assert_eq!(shared_list(&prefixes[..10]).expect("valid").users.len(), 3001);
        for huge in [prefixes, vec!["/".repeat(100_000)]] {
            let error = shared_list(&huge).map(drop).expect_err("too large");
            assert!(error.contains("once its aliases are expanded at line"), "{error}");
        }
    }

    #[test]
    fn only_brackets_that_nest_count_against_the_depth() {
        let deep = format!("users: {{a: {}", "{<<: [{read: [\"]}]}\"], <<: ".repeat(10_000));
        let error = LimitsFile::parse(&deep).expect_err("too deep");
        assert!(error.contains("nested more than 64 levels deep at line 1"), "{error}");
        let brackets = format!("prefixes: {{'{}': {{}}}}", "[".repeat(1000));
        assert_eq!(LimitsFile::parse(&brackets).expect("valid").prefixes.len(), 1);
    }
}
