//! Runs a scenario in a process of its own, in which a seed decides everything.
//!
//! The child is this test binary with `preload.c`. It has one paused tokio runtime, whose clock
//! jumps to the next timer when all tasks wait. Any panic ends it.

use std::num::NonZero;
use std::process::Command;
use std::{env, fmt, fs, thread};

use tempfile::TempDir;
use tokio::time::Instant;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;

/// Set only in the child.
const SEED: &str = "SIMULATION_SEED";
/// The lines of a trace that a failure shows.
const LAST_LINES: usize = 40;

/// The number in an environment variable, if it is set.
pub(crate) fn setting(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")))
}

/// The simulated length of a run with random faults.
pub(crate) fn seconds() -> u64 {
    setting("ETCD_TEST_SECONDS").unwrap_or(60)
}

/// Runs the scenario of one test.
pub(crate) struct Simulator {
    test: String,
    directory: TempDir,
}

/// The result of one seed.
pub(crate) struct Run {
    seed: u64,
    /// The faults, requests and applied entries, with their times. `RUST_LOG` adds log lines.
    pub(crate) trace: String,
    pub(crate) failure: Option<String>,
}

impl Simulator {
    /// The child runs the calling test too. There this function runs the scenario and exits.
    pub(crate) fn new(scenario: impl Future<Output = ()>) -> Simulator {
        if env::var_os(SEED).is_some() {
            run_scenario(scenario);
        }
        let directory = TempDir::new().expect("a temporary directory");
        fs::write(directory.path().join("preload.c"), include_str!("preload.c")).expect("a file");
        let mut compiler = Command::new("cc");
        compiler.current_dir(&directory).args(["-shared", "-fPIC", "-opreload.so", "preload.c"]);
        assert!(compiler.status().expect("a C compiler").success(), "the library compiles");
        let test = thread::current().name().expect("the name of the test").to_owned();
        Simulator { test, directory }
    }

    pub(crate) fn run(&self, seed: u64) -> Run {
        let data = TempDir::new_in(&self.directory).expect("a temporary directory");
        let output = Command::new(env::current_exe().expect("the test binary"))
            .args([&self.test, "--exact", "--nocapture", "--test-threads=1"])
            .current_dir(&data)
            .env("LD_PRELOAD", self.directory.path().join("preload.so"))
            .env(SEED, seed.to_string())
            .env("SIMULATION_CPU_SECONDS", (60 + seconds()).to_string())
            .output()
            .expect("a child process");
        let trace = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(trace.contains("running 1 test"), "{} did not run: {output:?}", self.test);
        let failure = format!("{}{}", String::from_utf8_lossy(&output.stderr), output.status);
        Run { seed, trace, failure: (!output.status.success()).then_some(failure) }
    }
}

impl Run {
    /// Asserts that the run has passed, and returns its trace.
    pub(crate) fn assert_passed(self) -> String {
        let Some(failure) = self.failure else { return self.trace };
        let lines: Vec<_> = self.trace.lines().collect();
        let end = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
        panic!("{end}\nseed {} failed: {failure}", self.seed);
    }
}

/// Runs new seeds on all processors, and prints a summary of each trace. Each stops at its first failure.
#[allow(clippy::print_stdout, reason = "the progress is for a person")]
pub(crate) fn run_new_seeds(simulator: &Simulator, rounds: u64, summary: fn(&str) -> String) {
    let (rounds, started) = (parking_lot::Mutex::new(0..rounds), std::time::Instant::now());
    let work = || {
        while rounds.lock().next().is_some() {
            let seed = rand::random::<u32>().into();
            let summary = summary(&simulator.run(seed).assert_passed());
            println!("{:.1?}: {summary} with ETCD_TEST_SEED={seed}", started.elapsed());
        }
    };
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| (0..processors).for_each(|_| drop(scope.spawn(work))));
}

fn run_scenario(scenario: impl Future<Output = ()>) -> ! {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(1);
    }));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(async {
        let targets = env::var("RUST_LOG").unwrap_or_else(|_| "off".to_owned());
        let targets: Targets = targets.parse().expect("RUST_LOG lists targets with levels");
        let format = tracing_subscriber::fmt::layer().with_ansi(false);
        tracing_subscriber::registry()
            .with(format.with_timer(SimulatedTime(Instant::now())))
            .with(targets.with_target("simulation", tracing::Level::INFO))
            .init();
        scenario.await;
    });
    std::process::exit(0);
}

/// Prints the seconds since the start.
struct SimulatedTime(Instant);

impl FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{:.3}", self.0.elapsed().as_secs_f64())
    }
}
