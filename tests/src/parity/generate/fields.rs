//! Generates the fields of requests: keys, values, revisions, lease ids and enum values.

use crate::parity::placeholders::candidate_key;
use crate::parity::relative_revision::{COMPACTED, NEWEST};
use bytes::Bytes;
use proptest::prelude::*;

/// Keys that are adjacent in sort order, and one at each end of the key space.
const KEYS: [&str; 7] = ["a", "ab", "b", "b\0", "c", "\0", "\u{7f}"];

/// The names of locks and elections. Their keys sort between other keys.
const LOCKS: [&str; 2] = ["a", "l"];

/// Most lease ids are in `1..=LEASES`.
pub(super) const LEASES: i64 = 4;

/// The number of additional keys, which make ranges long.
const NUMBERED_KEYS: u8 = 40;

/// Value sizes around the limits for requests and streamed messages, which follow from
/// [`MAX_REQUEST_BYTES`](super::super::MAX_REQUEST_BYTES).
const LARGE_SIZES: [usize; 6] = [4_000, 20_000, 33_000, 60_000, 65_300, 70_000];

pub(super) fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        60 => prop::sample::select(KEYS.to_vec()).prop_map(Bytes::from),
        6 => (0..NUMBERED_KEYS).prop_map(numbered),
        2 => lock_key(),
        1 => Just(Bytes::new()),
    ]
}

/// One of many keys between "c" and "\x7f".
pub(super) fn numbered(number: u8) -> Bytes {
    format!("k{number:02}").into()
}

pub(super) fn key_number() -> std::ops::Range<u8> {
    0..NUMBERED_KEYS
}

pub(super) fn range_end() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        8 => Just(Bytes::new()),
        2 => Just(Bytes::from_static(b"\0")),
        1 => Just(Bytes::from_static(b"l")),
        1 => Just(Bytes::from_static(b"\0\0")),
        6 => key(),
    ]
}

pub(super) fn value() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        90 => short_value(),
        1 => prop::sample::select(LARGE_SIZES.to_vec()).prop_map(|size| vec![b'v'; size].into()),
    ]
}

pub(super) fn short_value() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["", "1", "2", "10"]).prop_map(Bytes::from)
}

/// Mostly generates the newest revision; otherwise a recent one, one near the last compaction, or
/// an invalid one.
pub(super) fn revision() -> impl Strategy<Value = i64> {
    prop_oneof![
        12 => Just(0),
        5 => (NEWEST - 6)..=NEWEST,
        2 => COMPACTED..(COMPACTED + 3),
        1 => prop::sample::select(vec![
            -2, -1, 1, NEWEST + 1, NEWEST + 2, COMPACTED - 1, i64::MAX, i64::MIN
        ]),
    ]
}

/// Generates a lease id that the client picks, rarely an extreme one.
pub(super) fn lease() -> impl Strategy<Value = i64> {
    prop_oneof![
        40 => 1..=LEASES,
        3 => prop::sample::select(vec![-1, 255, i64::MAX, i64::MIN, LEASES + 1]),
    ]
}

/// Locks and elections share their names, which are key prefixes.
pub(super) fn lock_name() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        8 => prop::sample::select(LOCKS.to_vec()).prop_map(Bytes::from),
        1 => Just(Bytes::new()),
    ]
}

/// Generates the key that a lease has in a lock or an election.
pub(super) fn lock_key() -> impl Strategy<Value = Bytes> {
    (lock_name(), 1..=LEASES).prop_map(|(name, lease)| candidate_key(&name, lease))
}

pub(super) fn rarely() -> impl Strategy<Value = bool> {
    prop::bool::weighted(0.15)
}

/// Generates a value of an enum with `known` variants, rarely an invalid one.
pub(super) fn enum_value(known: i32) -> impl Strategy<Value = i32> {
    prop_oneof![60 => 0..known, 1 => Just(known), 1 => Just(-1)]
}
