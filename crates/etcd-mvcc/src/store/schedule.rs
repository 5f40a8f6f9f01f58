//! The queue of compactions that the compactor has to carry out.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// A compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Job {
    /// The compact revision.
    pub(crate) revision: i64,
    /// The compact revision before it; -1 if there was none.
    pub(crate) previous: i64,
    pub(crate) history: JobHistory,
}

/// Whether storage still has all records that the previous compaction left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobHistory {
    /// Nothing was removed since the previous compaction.
    Complete,
    /// An earlier process started the compaction, and may have removed some records.
    Interrupted,
}

/// The result of a pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pause {
    /// The job may continue.
    Resumed,
    /// The job must not continue: the compactor stops, or the state was replaced.
    Abandoned,
}

/// Called once a compaction is finished. It runs on the compactor's thread, or on that of the
/// caller if there is nothing to wait for. It must not block.
pub(crate) type OnCompacted = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(crate) struct Schedule {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The first job may be running.
    jobs: VecDeque<Job>,
    callbacks: Vec<(i64, OnCompacted)>,
    /// Incremented when the whole queue is replaced.
    epoch: u64,
    stopping: bool,
}

impl Schedule {
    pub(crate) fn push(&self, jobs: impl IntoIterator<Item = Job>) {
        self.state.lock().jobs.extend(jobs);
        self.changed.notify_all();
    }

    /// Replaces all jobs, including the running one, by `job`.
    pub(crate) fn replace(&self, job: Option<Job>) {
        let mut state = self.state.lock();
        state.epoch += 1;
        state.jobs = job.into_iter().collect();
        let finished = state.take_finished();
        drop(state);
        self.changed.notify_all();
        call(finished);
    }

    /// Waits for a job, and returns it with the current epoch. `None` once the compactor is
    /// stopped.
    pub(crate) fn next(&self) -> Option<(Job, u64)> {
        let mut state = self.state.lock();
        loop {
            if state.stopping {
                return None;
            }
            if let Some(&job) = state.jobs.front() {
                return Some((job, state.epoch));
            }
            self.changed.wait(&mut state);
        }
    }

    /// Like [`Schedule::next`], but returns `None` if there is no job.
    pub(crate) fn try_next(&self) -> Option<(Job, u64)> {
        let state = self.state.lock();
        if state.stopping { None } else { Some((*state.jobs.front()?, state.epoch)) }
    }

    /// Pauses the job that was taken in `epoch` for `interval`. Returns early if another job waits,
    /// or if this one must be abandoned.
    pub(crate) fn pause(&self, epoch: u64, interval: Duration) -> Pause {
        let mut state = self.state.lock();
        let may_continue = |state: &State| !state.stopping && state.epoch == epoch;
        if !interval.is_zero() {
            let may_pause = |state: &mut State| may_continue(state) && !state.has_backlog();
            self.changed.wait_while_for(&mut state, may_pause, interval);
        }
        if may_continue(&state) { Pause::Resumed } else { Pause::Abandoned }
    }

    /// Removes the first job, which was taken in `epoch` and is finished.
    pub(crate) fn finish(&self, epoch: u64) {
        let mut state = self.state.lock();
        if state.epoch == epoch {
            state.jobs.pop_front();
        }
        let finished = state.take_finished();
        drop(state);
        call(finished);
    }

    pub(crate) fn on_compacted(&self, revision: i64, callback: OnCompacted) {
        let mut state = self.state.lock();
        state.callbacks.push((revision, callback));
        let finished = state.take_finished();
        drop(state);
        call(finished);
    }

    /// The number of unfinished jobs.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().jobs.len()
    }

    pub(crate) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify_all();
    }
}

impl State {
    /// Whether another job waits for the running one. Then the compactor makes no pauses: if
    /// clients write more than it removes, the store would grow without bound.
    fn has_backlog(&self) -> bool {
        self.jobs.len() > 1
    }

    /// Takes the callbacks whose compactions are all finished.
    fn take_finished(&mut self) -> Vec<OnCompacted> {
        let first = self.jobs.iter().map(|job| job.revision).min().unwrap_or(i64::MAX);
        let finished = self.callbacks.extract_if(.., |(revision, _)| *revision < first);
        finished.map(|(_, callback)| callback).collect()
    }
}

fn call(callbacks: Vec<OnCompacted>) {
    for callback in callbacks {
        callback();
    }
}

impl std::fmt::Debug for Schedule {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.lock();
        formatter
            .debug_struct("Schedule")
            .field("jobs", &state.jobs)
            .field("callbacks", &state.callbacks.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    fn job(revision: i64) -> Job {
        Job { revision, previous: -1, history: JobHistory::Complete }
    }

    fn add_on_call(into: &Arc<AtomicI64>, number: i64) -> OnCompacted {
        let into = Arc::clone(into);
        Box::new(move || {
            into.fetch_add(number, Ordering::SeqCst);
        })
    }

    #[test]
    fn callbacks_are_called_when_all_jobs_up_to_their_revision_are_finished() {
        let schedule = Schedule::default();
        let called = Arc::new(AtomicI64::new(0));
        schedule.on_compacted(5, add_on_call(&called, 1));
        assert_eq!(called.load(Ordering::SeqCst), 1, "nothing is scheduled");

        schedule.push([job(5), job(9)]);
        schedule.on_compacted(9, add_on_call(&called, 100));
        schedule.on_compacted(5, add_on_call(&called, 10));
        let (first, epoch) = schedule.next().unwrap();
        assert_eq!(first, job(5));
        schedule.finish(epoch);
        assert_eq!(called.load(Ordering::SeqCst), 11);
        schedule.finish(epoch);
        assert_eq!(called.load(Ordering::SeqCst), 111);
        assert_eq!(schedule.try_next(), None);
    }

    #[test]
    fn replacing_the_queue_abandons_the_running_job() {
        let schedule = Schedule::default();
        schedule.push([job(5)]);
        let (_, epoch) = schedule.next().unwrap();
        assert_eq!(schedule.pause(epoch, Duration::ZERO), Pause::Resumed);
        schedule.replace(Some(job(7)));
        assert_eq!(schedule.pause(epoch, Duration::from_secs(3600)), Pause::Abandoned);
        schedule.finish(epoch);
        assert_eq!(schedule.try_next().map(|(job, _)| job), Some(job(7)));
    }

    #[test]
    fn a_job_does_not_pause_while_another_one_waits() {
        let schedule = Arc::new(Schedule::default());
        schedule.push([job(5)]);
        let (_, epoch) = schedule.next().unwrap();
        let thread = {
            let schedule = Arc::clone(&schedule);
            std::thread::spawn(move || schedule.pause(epoch, Duration::from_secs(3600)))
        };
        schedule.push([job(9)]);
        assert_eq!(
            thread.join().unwrap(),
            Pause::Resumed,
            "the other job came before or during the pause"
        );
        assert_eq!(schedule.pause(epoch, Duration::from_secs(3600)), Pause::Resumed);
    }

    #[test]
    fn stopping_ends_a_pause_and_the_wait_for_jobs() {
        let schedule = Arc::new(Schedule::default());
        schedule.push([job(5)]);
        let (_, epoch) = schedule.next().unwrap();
        let pausing = Arc::clone(&schedule);
        let thread = std::thread::spawn(move || pausing.pause(epoch, Duration::from_secs(3600)));
        schedule.stop();
        assert_eq!(thread.join().unwrap(), Pause::Abandoned);
        assert_eq!(schedule.next(), None);
    }
}
