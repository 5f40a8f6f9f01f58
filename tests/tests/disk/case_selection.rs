//! Selects which fault cases a run covers.

use etcd_tests::random;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;

/// Holds a number of random cases, `all`, or a shard such as `3/8` (the third of eight).
const ROUNDS_VARIABLE: &str = "ETCD_TEST_ROUNDS";

/// Selects the same `default_count` cases in every run, unless the environment sets rounds or a
/// seed.
pub(crate) fn select<T>(cases: impl Iterator<Item = T>, default_count: usize) -> Vec<T> {
    match std::env::var(ROUNDS_VARIABLE) {
        Ok(all) if all == "all" => cases.collect(),
        Ok(rounds) => {
            let number = |text: &str| text.parse().expect("ETCD_TEST_ROUNDS is a number, or all");
            match rounds.split_once('/') {
                Some((part, parts)) => {
                    cases.skip(number(part) - 1).step_by(number(parts)).collect()
                }
                None => cases.sample(&mut random::rng(), number(&rounds)),
            }
        }
        Err(_) => {
            let seed = random::given_seed().unwrap_or_default();
            cases.sample(&mut StdRng::seed_from_u64(seed), default_count)
        }
    }
}
