//! Generates random operations on a few keys, with many edge cases.
//!
//! It only avoids requests that crash a real etcd, see `txns`.

mod fields;
mod ranges;
mod writes;
mod txns;
mod watches;
mod callers;
mod users;
mod leases;
mod concurrency;
mod alarms;
mod auth_setup;

use super::MAX_REQUEST_BYTES;
use super::caller::Caller;
use super::operation::{Operation, Step};
use super::relative_revision::{COMPACTED, NEWEST};
use etcd_proto::etcdserverpb::CompactionRequest;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// A step that can be shrunk.
pub type Tree = Box<dyn ValueTree<Value = Step>>;

/// The number of sequences that share a store before new servers are started. Each sequence builds
/// on the earlier ones, and watches from old revisions need a long history.
pub const SEQUENCES_PER_STORE: u64 = 20;

/// One in this many sequences starts with puts of large values, to cause watch fragments.
const LONG_EVERY: u64 = 10;

/// The number of those puts.
const LONG_PUTS: usize = 12;

/// Requests within this margin of the size limit are not generated. The limit applies to the raft
/// command, whose size depends on the member's id and on revisions that are not known yet.
const SIZE_MARGIN_BYTES: usize = 160;

/// The stack size of a generating thread. The strategy for nested transactions needs a large stack
/// in debug builds.
pub const STACK_BYTES: usize = 64 << 20;

/// Generates the sequences of a seed.
pub struct Generator {
    strategy: BoxedStrategy<Step>,
    /// Like `strategy`, plus operations that store server-picked lease ids.
    with_picked_ids: BoxedStrategy<Step>,
    auth_setup: Vec<BoxedStrategy<Step>>,
    seed: u64,
}

impl Generator {
    /// Creates a generator. The same seed always gives the same sequences.
    pub fn new(seed: u64) -> Generator {
        let (strategy, with_picked_ids) = (step(false), step(true));
        Generator { strategy, with_picked_ids, auth_setup: auth_setup::steps(), seed }
    }

    /// The operations of one sequence.
    pub fn sequence(&self, number: u64, operations: usize) -> Vec<Tree> {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&self.seed.to_le_bytes());
        bytes[8..16].copy_from_slice(&number.to_le_bytes());
        let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
        let mut runner = TestRunner::new_with_rng(Config::default(), rng);
        let tree = |strategy: &BoxedStrategy<Step>, runner: &mut _| -> Tree {
            Box::new(strategy.new_tree(runner).expect("no strategy here refuses anything"))
        };
        let strategy = if uses_picked_ids(number) { &self.with_picked_ids } else { &self.strategy };
        let mut trees: Vec<Tree> = Vec::new();
        if number % LONG_EVERY == LONG_EVERY - 1 {
            trees.extend(long_puts().map(|step| tree(&step, &mut runner)));
        }
        if has_users(number) {
            trees.extend(self.auth_setup.iter().map(|step| tree(step, &mut runner)));
        }
        trees.resize_with(operations, || tree(strategy, &mut runner));
        trees
    }
}

/// Generates large puts, and then a watcher that gets them in fragments.
fn long_puts() -> impl Iterator<Item = BoxedStrategy<Step>> {
    let step = |operation| Step { member: 0, caller: Caller::Anonymous, operation };
    let put = move || writes::long_put().prop_map(move |put| step(Operation::Put(put))).boxed();
    let puts = std::iter::repeat_with(put).take(LONG_PUTS);
    let watch = watches::fragmented(NEWEST - LONG_PUTS as i64 + 1).prop_map(step).boxed();
    puts.chain([watch])
}

/// Whether a sequence starts by creating users and enabling authentication.
fn has_users(number: u64) -> bool {
    number % 2 == 1
}

/// Whether a sequence may store server-picked lease ids. Only a store's last sequences do, since
/// hashes cannot be compared afterwards.
fn uses_picked_ids(number: u64) -> bool {
    number % SEQUENCES_PER_STORE >= SEQUENCES_PER_STORE * 4 / 5
}

fn step(uses_picked_ids: bool) -> BoxedStrategy<Step> {
    let lock_or_election = if uses_picked_ids {
        concurrency::with_picked_ids().boxed()
    } else {
        concurrency::operation().boxed()
    };
    let operation = prop_oneof![
        220 => ranges::range().prop_map(Operation::Range),
        50 => ranges::streamed().prop_map(Operation::RangeStream),
        240 => writes::put().prop_map(Operation::Put),
        70 => writes::delete_range().prop_map(Operation::DeleteRange),
        220 => txns::txn().prop_map(Operation::Txn),
        8 => txns::many_puts().prop_map(Operation::Txn),
        20 => compaction().prop_map(Operation::Compact),
        40 => fields::revision().prop_map(Operation::HashKv),
        110 => watches::watch(),
        12 => watches::close(),
        110 => leases::lease().prop_map(Operation::Call),
        5 => Just(Operation::Expire),
        150 => users::call().prop_map(Operation::Call),
        80 => lock_or_election,
        12 => alarms::alarm().prop_map(Operation::Call),
    ];
    let operation = operation
        .prop_filter("the member's id decides whether it is too large", |one| {
            one.command_bytes().abs_diff(MAX_REQUEST_BYTES) > SIZE_MARGIN_BYTES
        });
    ((0..1000usize).no_shrink(), callers::caller(), operation)
        .prop_map(|(member, caller, operation)| Step { member, caller, operation })
        .boxed()
}

fn compaction() -> impl Strategy<Value = CompactionRequest> {
    let revision = prop_oneof![
        // Most compactions are small, so that history remains for watches and reads.
        6 => (COMPACTED + 1)..(COMPACTED + 12),
        1 => Just(COMPACTED),
        1 => (NEWEST - 8)..NEWEST,
        1 => Just(NEWEST),
        1 => prop::sample::select(vec![0, -1, i64::MIN, i64::MAX, NEWEST + 1, COMPACTED - 1]),
    ];
    (revision, any::<bool>())
        .prop_map(|(revision, physical)| CompactionRequest { revision, physical })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_and_a_number_always_make_the_same_sequence() {
        let show = |seed, number| {
            let show = move || {
                let sequence = Generator::new(seed).sequence(number, 50);
                sequence.iter().map(|tree| format!("{:?}\n", tree.current())).collect::<String>()
            };
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(show);
            thread.expect("a thread").join().expect("a sequence")
        };
        assert_eq!(show(1, 2), show(1, 2));
        assert_ne!(show(1, 2), show(1, 3));
        assert_ne!(show(1, 2), show(2, 2));
    }
}
