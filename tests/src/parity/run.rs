//! Runs the sequences on several pairs of servers in parallel.

use super::counts::Counts;
use super::generate::{Generator, SEQUENCES_PER_STORE, STACK_BYTES};
use super::pair::{Counterexample, Pair};
use super::reference::Program;
use super::servers::Subject;
use super::shrink::{Item, shrink};
use super::tokens::TokenType;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Builder;

/// The number of sequences between two migrations.
const SEQUENCES_PER_PROGRAM: u64 = 4;

/// The timeout for expected watch responses.
const WATCH_TIMEOUT: Duration = Duration::from_secs(30);

/// What to run.
#[derive(Debug, Clone)]
pub struct Options {
    /// The seed that determines all operations.
    pub seed: u64,
    /// The number of the first sequence, from 0. It is rounded down to the first of its store.
    pub first: u64,
    /// The number of sequences.
    pub sequences: u64,
    /// The number of operations in each sequence.
    pub operations: usize,
    /// What is compared with the reference.
    pub subject: Subject,
    /// The reference.
    pub program: Program,
    /// The number of server pairs that run in parallel. It does not affect the results.
    pub lanes: usize,
    /// The time limit for shrinking one difference.
    pub shrink_limit: Duration,
    /// The run stops after this many differences.
    pub max_differences: usize,
}

/// A sequence in which the servers differed.
#[derive(Debug, Clone)]
pub struct Case {
    /// The number of the sequence.
    pub sequence: u64,
    /// The shrunk script, or all operations on the store if the difference was not reproduced.
    pub counterexample: Counterexample,
    /// Whether the difference was reproduced on new servers.
    pub reproduced: bool,
}

/// The result of a run.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// The number of sequences that were run.
    pub sequences: u64,
    /// The number of operations that were run.
    pub operations: u64,
    /// The statistics of their results.
    pub counts: Counts,
    /// The differences, ordered by sequence.
    pub cases: Vec<Case>,
}

/// Receives progress reports during a run.
pub trait Progress: Sync {
    /// An operation was compared.
    fn operation(&self);
    /// A difference was found, and shrinking starts.
    fn difference(&self, sequence: u64);
}

struct Run<'a> {
    options: &'a Options,
    progress: &'a dyn Progress,
    next_store: AtomicU64,
    is_over: AtomicBool,
    outcome: Mutex<Outcome>,
}

/// Runs all sequences. All servers are stopped when this returns.
///
/// # Panics
///
/// When a server cannot be started.
pub fn run(options: &Options, progress: &dyn Progress) -> Outcome {
    let run = Run {
        options,
        progress,
        next_store: AtomicU64::new(options.first / SEQUENCES_PER_STORE),
        is_over: AtomicBool::new(false),
        outcome: Mutex::default(),
    };
    std::thread::scope(|scope| {
        for _ in 0..options.lanes {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            let lane = thread.spawn_scoped(scope, || {
                let runtime = Builder::new_current_thread().enable_all().build();
                let lane = Lane { run: &run, generator: Generator::new(options.seed) };
                runtime.expect("a runtime").block_on(lane.run());
            });
            lane.expect("a thread can be started");
        }
    });
    let mut outcome = run.outcome.into_inner().unwrap_or_else(PoisonError::into_inner);
    outcome.cases.sort_by_key(|case| case.sequence);
    outcome
}

/// A worker thread, which runs one pair of servers at a time.
struct Lane<'a> {
    run: &'a Run<'a>,
    generator: Generator,
}

impl Lane<'_> {
    /// Takes stores until none is left.
    async fn run(&self) {
        let end = self.run.options.first + self.run.options.sequences;
        while !self.is_over() {
            let store = self.run.next_store.fetch_add(1, Ordering::Relaxed);
            let mut sequence = store * SEQUENCES_PER_STORE;
            let store_end = (sequence + SEQUENCES_PER_STORE).min(end);
            if sequence >= end {
                return;
            }
            // After a difference the rest of the store's sequences get new servers.
            while sequence < store_end && !self.is_over() {
                sequence = self.store(sequence, store_end).await;
            }
        }
    }

    /// Runs sequences on new servers until `end` or a difference. Returns the next sequence.
    async fn store(&self, first: u64, end: u64) -> u64 {
        let Options { program, subject, shrink_limit, .. } = self.run.options;
        let tokens = TokenType::of_store(first / SEQUENCES_PER_STORE);
        let mut pair = Pair::start(program, subject, tokens, WATCH_TIMEOUT).await;
        let mut items = Vec::new();
        let mut counterexample = None;
        let mut sequence = first;
        while sequence < end && counterexample.is_none() && !self.is_over() {
            let is_moved = *subject == Subject::Migrated && sequence > first;
            if is_moved && sequence.is_multiple_of(SEQUENCES_PER_PROGRAM) {
                items.push(Item::Migrate);
                counterexample = pair.migrate().await.err();
            }
            if counterexample.is_none() {
                counterexample = self.sequence(&mut pair, sequence, &mut items).await.err();
            }
            sequence += 1;
        }
        self.add(|outcome| outcome.counts.add(&pair.counts));
        // Stops the servers before shrinking starts new ones.
        drop(pair);
        if let Some(counterexample) = counterexample {
            self.run.progress.difference(sequence - 1);
            let smaller =
                shrink(program, subject, tokens, items, (*counterexample).clone(), *shrink_limit)
                    .await;
            let reproduced = smaller.is_some();
            let counterexample = smaller.unwrap_or(*counterexample);
            let most = self.run.options.max_differences;
            self.add(|outcome| {
                outcome.cases.push(Case { sequence: sequence - 1, counterexample, reproduced });
                if outcome.cases.len() >= most {
                    self.run.is_over.store(true, Ordering::Relaxed);
                }
            });
        }
        sequence
    }

    async fn sequence(
        &self,
        pair: &mut Pair,
        number: u64,
        items: &mut Vec<Item>,
    ) -> Result<(), Box<Counterexample>> {
        let trees = self.generator.sequence(number, self.run.options.operations);
        let mut operations = 0;
        let mut result = Ok(());
        for tree in trees {
            let step = tree.current();
            items.push(Item::Step(tree));
            operations += 1;
            result = pair.run(&step).await;
            self.run.progress.operation();
            if result.is_err() {
                break;
            }
        }
        self.add(|outcome| {
            outcome.sequences += 1;
            outcome.operations += operations;
        });
        result?;
        items.push(Item::Finish);
        pair.finish_sequence().await
    }

    fn is_over(&self) -> bool {
        self.run.is_over.load(Ordering::Relaxed)
    }

    fn add(&self, add: impl FnOnce(&mut Outcome)) {
        add(&mut self.run.outcome.lock().unwrap_or_else(PoisonError::into_inner));
    }
}
