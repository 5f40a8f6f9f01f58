//! The keys that a command line names.

use bytes::Bytes;
use etcd_cli::{Failure, ParsedArgs};

use crate::Result;
use crate::key_range::{NUL, with_prefix};

/// A range of keys, by etcd's conventions.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
}

impl Keys {
    pub(crate) fn all() -> Keys {
        Keys { key: NUL, range_end: NUL }
    }

    /// Reads `<key> [range_end]` and `--prefix`.
    pub(crate) fn of(args: &ParsedArgs) -> Result<Keys> {
        let (key, range_end) = match (&args.raw_arguments[..], args.is_true("prefix")) {
            ([prefix], true) => with_prefix(prefix),
            ([key], false) => (key.clone().into(), Bytes::new()),
            ([key, end], false) => (key.clone().into(), end.clone().into()),
            _ => {
                let advice = "name a key, a key and a range end, or one prefix with --prefix";
                return Err(Failure::bad_arguments(advice));
            }
        };
        Ok(Keys { key, range_end })
    }

    pub(crate) fn contains(&self, key: &Bytes) -> bool {
        match self.range_end.is_empty() {
            true => *key == self.key,
            false => *key >= self.key && (self.range_end == NUL || *key < self.range_end),
        }
    }
}
