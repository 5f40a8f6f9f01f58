//! Reproducible randomness: the seed and the number of rounds of a random test.

use std::sync::atomic::{AtomicU64, Ordering};

use rand::SeedableRng;
use rand::rngs::StdRng;

const SEED_VARIABLE: &str = "ETCD_TEST_SEED";
const FIXED_SEED: u64 = 1;
const ROUNDS_VARIABLE: &str = "ETCD_TEST_ROUNDS";

/// Returns `full` under `cargo xtask test --full`, which sets `ETCD_TEST_FULL`, and else `usual`.
pub fn usual_or_full<T>(usual: T, full: T) -> T {
    if std::env::var_os("ETCD_TEST_FULL").is_some() { full } else { usual }
}

/// Returns the number of rounds of a random test: `ETCD_TEST_ROUNDS`, or else `default`.
///
/// # Panics
/// When the variable is not a number.
pub fn rounds(default: usize) -> usize {
    match std::env::var(ROUNDS_VARIABLE) {
        Ok(text) => text.parse().expect("ETCD_TEST_ROUNDS is a number"),
        Err(_) => default,
    }
}

/// Returns the seed in `ETCD_TEST_SEED`, if it is set.
///
/// # Panics
/// When the variable is not a number.
pub fn given_seed() -> Option<u64> {
    let text = std::env::var(SEED_VARIABLE).ok()?;
    Some(text.parse().expect("ETCD_TEST_SEED is a number"))
}

/// Returns a generator with the [`given_seed`], or else a fixed one. Each further call takes the next
/// seed. Prints the seed, so that a failed test can be reproduced.
pub fn rng() -> StdRng {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let earlier_calls = CALLS.fetch_add(1, Ordering::Relaxed);
    let seed = given_seed().unwrap_or(FIXED_SEED).wrapping_add(earlier_calls);
    eprintln!("{SEED_VARIABLE}={seed}");
    StdRng::seed_from_u64(seed)
}
