//! Runs jobs side by side: one for each processor, and more while processors are idle.

use std::fs;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::disturbance::Disturbance;
use super::job::{Job, Outcome};
use super::report;

/// Bounds the load if all waiting tests become busy at once.
const MAX_JOBS_PER_PROCESSOR: usize = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// The idle time in one interval that admits another job, in hundredths of a second.
const MIN_IDLE_TICKS: u64 = 5;
/// Busy loops leave no idle time that could admit jobs, so this many always run beside them.
const LOADED_JOBS_PER_PROCESSOR: usize = 3;

/// What competes with the jobs for the processors.
#[derive(Clone, Copy)]
pub(super) enum Load {
    None,
    /// A [`Disturbance`].
    SharedMachine,
}

/// Starts the jobs in order, and prints each outcome. Their output stays in the directory `logs`.
pub(super) fn run(jobs: Vec<Job>, load: Load, logs: &Path) -> Result<Vec<Outcome>> {
    let _ = fs::remove_dir_all(logs);
    fs::create_dir_all(logs).with_context(|| format!("creating {}", logs.display()))?;
    let (total, processors) = (jobs.len(), thread::available_parallelism()?.get());
    let (min_jobs, _disturbance) = match load {
        Load::None => (processors, None),
        Load::SharedMachine => {
            (processors * LOADED_JOBS_PER_PROCESSOR, Some(Disturbance::start(processors)))
        }
    };
    say!("running {total} tests");
    let (mut waiting, mut outcomes) = (jobs.into_iter().enumerate(), Vec::new());
    let (finish, finished) = mpsc::channel();
    let (mut sampled_at, mut idle_before) = (Instant::now(), idle_ticks()?);
    while outcomes.len() < total {
        let running = total - waiting.len() - outcomes.len();
        let mut wanted = min_jobs;
        if sampled_at.elapsed() >= SAMPLE_INTERVAL {
            let idle = idle_ticks()?;
            if idle >= idle_before + MIN_IDLE_TICKS {
                wanted = (running + 1).clamp(min_jobs, processors * MAX_JOBS_PER_PROCESSOR);
            }
            (sampled_at, idle_before) = (Instant::now(), idle);
        }
        for (number, job) in waiting.by_ref().take(wanted.saturating_sub(running)) {
            let (finish, log) = (finish.clone(), logs.join(format!("{:.200}.{number}", job.name)));
            thread::spawn(move || finish.send(job.run(&log)));
        }
        if let Ok(outcome) = finished.recv_timeout(SAMPLE_INTERVAL) {
            let outcome = outcome?;
            say!("{}", report::line(&outcome));
            outcomes.push(outcome);
        }
    }
    Ok(outcomes)
}

/// The idle time of all processors. Waiting for the disk does not count: more tests would slow it.
fn idle_ticks() -> Result<u64> {
    let stat = fs::read_to_string("/proc/stat").context("reading /proc/stat")?;
    Ok(stat.split_whitespace().nth(4).context("/proc/stat has no idle time")?.parse()?)
}
