//! The keys that a command line names.

use bytes::Bytes;
use etcd_cli::{Failure, Flag, Kind, ParsedArgs, quote};
use etcd_client_core::key_range::{NUL, prefix_end, with_prefix};
use etcd_console::Result;
use etcd_input::quote_list;

/// The keys of a range, by etcd's conventions, that match a pattern.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    /// Without any, all keys match.
    patterns: Vec<String>,
}

impl Keys {
    pub(crate) const MATCH: Flag = Flag::new(
        "match",
        Kind::Text,
        "",
        "only keys that match this pattern, in which * stands for any text; may be repeated",
    );

    pub(crate) fn range(key: Bytes, range_end: Bytes) -> Keys {
        Keys { key, range_end, patterns: Vec::new() }
    }

    pub(crate) fn with_prefix(prefix: &[u8]) -> Keys {
        let (key, range_end) = with_prefix(prefix);
        Keys::range(key, range_end)
    }

    /// Reads `<key> [range_end]`, `--prefix` and `--match`.
    pub(crate) fn of(args: &ParsedArgs) -> Result<Keys> {
        let patterns = args.texts("match");
        let (key, range_end) = match (&args.raw_arguments[..], args.is_true("prefix")) {
            _ if patterns.iter().any(String::is_empty) => {
                return Err(Failure::bad_arguments("--match is empty"));
            }
            ([], false) if !patterns.is_empty() => with_prefix(common_start(&patterns)),
            ([prefix], true) => with_prefix(prefix),
            ([key], false) if patterns.is_empty() => (key.clone().into(), Bytes::new()),
            ([key, end], false) => (key.clone().into(), end.clone().into()),
            _ => {
                return Err(Failure::bad_arguments(format!(
                    "name a key, a key and a range end, one prefix with --prefix, or a pattern with \
                     --match. The arguments are {}: a value with a space or a * needs quotes",
                    quote_list(&args.raw_arguments)
                )));
            }
        };
        Ok(Keys { key, range_end, patterns })
    }

    pub(crate) fn is_single(&self) -> bool {
        self.range_end.is_empty()
    }

    pub(crate) fn contains(&self, key: &Bytes) -> bool {
        let is_in_range = match self.is_single() {
            true => *key == self.key,
            false => *key >= self.key && (self.range_end == NUL || *key < self.range_end),
        };
        let is_match = |pattern: &String| matches(pattern, key);
        is_in_range && (self.patterns.is_empty() || self.patterns.iter().any(is_match))
    }
}

impl std::fmt::Display for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (key, end) = (quote(&self.key), quote(&self.range_end));
        match &self.range_end {
            _ if self.is_single() => write!(f, "the key {key}"),
            end if self.key == NUL && *end == NUL => write!(f, "all keys"),
            end if *end == prefix_end(&self.key) => write!(f, "all keys with the prefix {key}"),
            _ => write!(f, "all keys from {key} up to before {end}"),
        }?;
        match Vec::from_iter(self.patterns.iter().map(quote)).join(" or ") {
            patterns if patterns.is_empty() => Ok(()),
            patterns => write!(f, " that match {patterns}"),
        }
    }
}

/// The start of every key that one of the patterns matches. There must be one.
fn common_start(patterns: &[String]) -> &[u8] {
    let first = patterns[0].as_bytes();
    let shared = |other: &String| {
        first
            .iter()
            .zip(other.bytes())
            .take_while(|(one, other)| *one == other && *other != b'*')
            .count()
    };
    &first[..patterns.iter().map(shared).min().unwrap_or(0)]
}

fn matches(pattern: &str, key: &[u8]) -> bool {
    let mut parts = pattern.split('*').map(str::as_bytes);
    let Some(rest) = key.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    let after = |rest: &'_ [u8], part: &[u8]| {
        Some(rest.windows(part.len()).position(|it| it == part)? + part.len())
    };
    let mut inner = parts.filter(|part| !part.is_empty());
    inner
        .try_fold(rest, |rest, part| Some(&rest[after(rest, part)?..]))
        .is_some_and(|it| it.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        let keys = [
            "/r/pods/prod/a",
            "/r/x.io/ys/prod/a",
            "/r/pods/prod2/a",
            "/r/pods/b/prod",
            "/r/prod/a",
        ];
        assert_eq!(
            keys.map(|key| matches("/r/*/prod/*", key.as_bytes())),
            [true, true, false, false, false]
        );
        assert_eq!(["ab", "a", "abb"].map(|pattern| matches(pattern, b"ab")), [true, false, false]);
        assert_eq!(
            ["a**b", "ab*b", "*"].map(|pattern| matches(pattern, b"ab")),
            [true, false, true]
        );
        assert_eq!(common_start(&["/r/a*/x".into(), "/r/ab".into(), "/r/a*".into()]), b"/r/a");
    }
}
