//! What is known of one request.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

/// The most ranges of a line: all of a txn that is not nested, with the default `--max-txn-ops`.
const MAX_RANGES: usize = 3 * 128;

/// A kind of request, as the policy knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Class {
    /// It may change keys or leases.
    Write,
    /// It concerns members, users, roles or the whole store.
    #[default]
    Admin,
    /// It checks a password.
    Login,
    /// It changes nothing.
    Read,
}

/// A request and its result. Its line leaves out what is empty or zero.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Record {
    /// The name of the gRPC method.
    pub operation: &'static str,
    /// The kind of the request.
    pub class: Class,
    /// The authenticated user.
    pub user: String,
    /// The common name of the client's certificate.
    pub certificate: String,
    /// The client's address.
    pub address: String,
    /// What else the request names, such as a role or a lease.
    pub details: Vec<(&'static str, String)>,
    /// The revision after a write, or the one that the request names.
    pub revision: i64,
    /// Whether the comparisons of a txn held.
    pub succeeded: Option<bool>,
    /// The name of the gRPC code.
    pub result: Cow<'static, str>,
    /// The message of the status.
    pub error: String,
    /// Whether the caller lacked credentials or a right.
    pub is_denied: bool,
    /// Whether authentication is on, so that a caller without a user is unknown.
    pub needs_login: bool,
    pub(crate) ranges: Vec<Range>,
    pub(crate) omitted_ranges: usize,
    /// The audited prefixes, whose ranges are kept before others.
    pub(crate) prefixes: Option<Arc<[String]>>,
    /// No range of a full record has a lower [rank](Record::rank).
    lowest_rank: u8,
}

/// Keys that a request names, by etcd's conventions, and what it does with them.
#[derive(Debug, Clone)]
pub(crate) struct Range {
    pub(crate) action: &'static str,
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
}

impl Record {
    /// The record of a request that has just arrived.
    pub fn new(operation: &'static str, class: Class) -> Record {
        Record { operation, class, ..Record::default() }
    }

    /// Adds keys that the request names. Beyond a bound, the least important ranges are only counted.
    pub fn add_range(&mut self, action: &'static str, key: &Bytes, end: &Bytes) {
        let range = Range { action, key: key.clone(), end: end.clone() };
        if self.ranges.len() < MAX_RANGES {
            if self.ranges.is_empty() {
                // Most requests have one range.
                self.ranges.reserve_exact(1);
            }
            return self.ranges.push(range);
        }
        self.omitted_ranges += 1;
        let rank = self.rank(&range);
        if rank > self.lowest_rank {
            let ranks = self.ranges.iter().map(|it| self.rank(it)).enumerate();
            let (at, lowest) = ranks.rev().min_by_key(|(_, rank)| *rank).expect("it is full");
            self.lowest_rank = lowest;
            if rank > lowest {
                self.ranges.remove(at);
                self.ranges.push(range);
            }
        }
    }

    /// How important it is to log a range. Audited prefixes rank highest, because nothing else
    /// records a read. Writes come next.
    pub(crate) fn rank(&self, range: &Range) -> u8 {
        let is_write = range.action.ends_with("put") || range.action.ends_with("delete");
        let is_audited = self.prefixes.iter().flat_map(|it| &**it).any(|it| range.overlaps(it));
        2 * u8::from(is_audited) + u8::from(is_write)
    }

    /// Whether the request was denied, or has failed in a way that any caller can repeat without a permission.
    pub(crate) fn is_refused(&self) -> bool {
        const HARMLESS: [&str; 5] = [
            "InvalidArgument",
            "ResourceExhausted",
            "NotFound",
            "OutOfRange",
            "FailedPrecondition",
        ];
        let is_harmless = || self.user.is_empty() || HARMLESS.contains(&&*self.result);
        self.is_denied || self.needs_login && self.result != "OK" && is_harmless()
    }
}

impl Range {
    pub(crate) fn overlaps(&self, prefix: &str) -> bool {
        let (Range { key, end, .. }, prefix) = (self, prefix.as_bytes());
        key.starts_with(prefix) || &key[..] < prefix && (end[..] == [0] || &end[..] > prefix)
    }
}
