//! What is known of one request.

use std::borrow::Cow;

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
    pub(crate) ranges: Vec<Range>,
    pub(crate) omitted_ranges: usize,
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

    /// Adds keys that the request names. Beyond a bound, ranges are only counted.
    pub fn add_range(&mut self, action: &'static str, key: &Bytes, end: &Bytes) {
        if self.ranges.len() < MAX_RANGES {
            if self.ranges.is_empty() {
                // Most requests have one range.
                self.ranges.reserve_exact(1);
            }
            self.ranges.push(Range { action, key: key.clone(), end: end.clone() });
        } else {
            self.omitted_ranges += 1;
        }
    }
}
