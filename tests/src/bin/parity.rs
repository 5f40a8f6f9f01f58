//! The program behind `cargo xtask parity`.

use anyhow::{Result, bail};
use clap::Parser;
use etcd_tests::parity::{self, Case, Options, Outcome, Program, Progress, Subject};
use indicatif::{ProgressBar, ProgressStyle};
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Compares the server with a real etcd on random operations.
#[derive(Parser)]
#[command(bin_name = "cargo xtask parity")]
struct Arguments {
    /// The seed that determines all operations.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of sequences.
    #[arg(long, default_value_t = 200)]
    sequences: u64,
    /// The number of operations in each sequence.
    #[arg(long, default_value_t = 100)]
    operations: usize,
    /// The number of the first sequence.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// The cluster size of the server under test.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    members: u8,
    /// The etcd server to compare with; by default it is built from Go modules.
    #[arg(long, value_name = "PATH")]
    against: Option<PathBuf>,
    /// Compare the real etcd with itself, which must show no difference.
    #[arg(long = "self", conflicts_with = "members")]
    itself: bool,
    /// Migrate the data of the real etcd, which must be 3.7, to one member of the server and back.
    #[arg(long, conflicts_with_all = ["members", "itself"])]
    migrate: bool,
    /// Send the operations to the server as a user with a keyspace.
    #[arg(long, conflicts_with_all = ["itself", "migrate"])]
    keyspace: bool,
    /// The number of server pairs that run in parallel.
    #[arg(long, default_value_t = 3)]
    lanes: usize,
    /// The time limit for shrinking one difference.
    #[arg(long, value_name = "SECONDS", default_value_t = 240)]
    shrink: u64,
    /// Stop after this many differences.
    #[arg(long, default_value_t = 5)]
    differences: usize,
}

struct Bar(ProgressBar);

impl Progress for Bar {
    fn operation(&self) {
        self.0.inc(1);
    }

    fn difference(&self, sequence: u64) {
        let message = format!("sequence {sequence} differs; looking for the smallest script");
        self.0.suspend(|| {
            let _ = writeln!(std::io::stderr(), "{message}");
        });
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let options = Options {
        seed: arguments.seed,
        first: arguments.first,
        sequences: arguments.sequences,
        operations: arguments.operations,
        subject: match arguments {
            Arguments { itself: true, .. } => Subject::Reference,
            Arguments { migrate: true, .. } => Subject::Migrated,
            Arguments { keyspace: true, members, .. } => Subject::Keyspace(members.into()),
            Arguments { members, .. } => Subject::Members(members.into()),
        },
        program: arguments.against.clone().map_or_else(Program::find, Program::Server),
        lanes: arguments.lanes,
        shrink_limit: Duration::from_secs(arguments.shrink),
        max_differences: arguments.differences,
    };
    let bar = ProgressBar::new(options.sequences * options.operations as u64);
    let style = "{bar:40} {human_pos}/{human_len} operations, {per_sec}, {eta} left";
    bar.set_style(ProgressStyle::with_template(style)?);
    bar.enable_steady_tick(Duration::from_millis(200));
    let start = Instant::now();
    let outcome = parity::run(&options, &Bar(bar.clone()));
    bar.finish_and_clear();
    report(&arguments, &outcome, start.elapsed())?;
    if !outcome.cases.is_empty() {
        bail!("{} differences", outcome.cases.len());
    }
    Ok(())
}

fn report(arguments: &Arguments, outcome: &Outcome, time: Duration) -> Result<()> {
    let mut out = std::io::stdout().lock();
    for case in &outcome.cases {
        write!(out, "{}", show(arguments, case))?;
    }
    writeln!(out, "{}", outcome.counts)?;
    writeln!(
        out,
        "seed {}: {} operations in {} sequences, {} differences, {:.0} s ({:.0} operations/s)",
        arguments.seed,
        outcome.operations,
        outcome.sequences,
        outcome.cases.len(),
        time.as_secs_f64(),
        outcome.operations as f64 / time.as_secs_f64(),
    )?;
    Ok(())
}

fn show(arguments: &Arguments, case: &Case) -> String {
    let Arguments { seed, operations, .. } = arguments;
    let subject_flag = match arguments {
        Arguments { itself: true, .. } => "--self".to_owned(),
        Arguments { migrate: true, .. } => "--migrate".to_owned(),
        Arguments { keyspace: true, members, .. } => format!("--keyspace --members {members}"),
        Arguments { members, .. } => format!("--members {members}"),
    };
    // The replay starts at the store's first sequence, since each builds on the earlier ones.
    let first = case.sequence / parity::SEQUENCES_PER_STORE * parity::SEQUENCES_PER_STORE;
    let count = case.sequence + 1 - first;
    let again = format!(
        "cargo xtask parity --seed {seed} --operations {operations} --first {first} \
         --sequences {count} {subject_flag}"
    );
    let reproduced = match case.reproduced {
        true => "the smallest script that shows it",
        false => "NOT REPRODUCED on new servers; the full script",
    };
    format!(
        "== sequence {}: {}\n-- {reproduced}:\n{}\n-- again: {again}\n\n",
        case.sequence, case.counterexample.difference, case.counterexample.script
    )
}
