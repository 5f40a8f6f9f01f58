//! Runs long reads, of storage or of sorted runs, on several threads.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, available_parallelism, scope};

use crate::Error;

/// The number of helper threads in the whole process.
static HELPERS: AtomicUsize = AtomicUsize::new(0);
/// The most helper threads. It is computed once, since that reads the files of the cgroup.
static MAX_HELPERS: LazyLock<usize> =
    LazyLock::new(|| available_parallelism().map_or(0, |all| all.get() - 1));

/// Reads all parts, and returns the results in any order. The calling thread starts helper threads,
/// of which the process has at most one per additional processor. So the number of threads stays
/// bounded when there are many long reads at once.
pub(crate) fn read_parts<P: Sync, T: Send>(
    parts: &[P],
    read: impl Fn(&P) -> Result<T, Error> + Sync,
) -> Result<Vec<T>, Error> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let Some(part) = parts.get(next.fetch_add(1, Ordering::Relaxed)) {
            match read(part) {
                Ok(result) => done.push(result),
                Err(error) => {
                    // Stop the other threads too.
                    next.store(parts.len(), Ordering::Relaxed);
                    return Err(error);
                }
            }
        }
        Ok(done)
    };
    scope(|scope| {
        let start = |_| {
            let helper = HelperPermit::acquire()?;
            let help = move || {
                let _helper = helper;
                work()
            };
            // If no thread can be started, the read only takes longer.
            Builder::new().name("long-read".to_owned()).spawn_scoped(scope, help).ok()
        };
        let helpers: Vec<_> = (1..parts.len()).map_while(start).collect();
        let mut done = work()?;
        for helper in helpers {
            done.append(&mut helper.join().expect("a read does not panic")?);
        }
        Ok(done)
    })
}

/// The permit to run one helper thread. Dropping it releases the permit.
struct HelperPermit;

impl HelperPermit {
    /// Returns `None` if all permits are taken. There is one per additional processor.
    fn acquire() -> Option<HelperPermit> {
        let more = |helpers: usize| (helpers < *MAX_HELPERS).then_some(helpers + 1);
        HELPERS.try_update(Ordering::Relaxed, Ordering::Relaxed, more).ok().map(|_| HelperPermit)
    }
}

impl Drop for HelperPermit {
    fn drop(&mut self) {
        HELPERS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_is_read_once_during_concurrent_reads() {
        let parts: Vec<usize> = (0..1000).collect();
        scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let mut read = read_parts(&parts, |part| Ok(*part)).unwrap();
                    read.sort_unstable();
                    assert_eq!(read, parts);
                });
            }
        });
        assert!(read_parts(&[] as &[usize], |part| Ok(*part)).unwrap().is_empty());
    }

    #[test]
    fn there_is_at_most_one_helper_for_each_other_processor() {
        let limit = available_parallelism().unwrap().get() - 1;
        let helpers: Vec<_> = std::iter::from_fn(HelperPermit::acquire).take(limit + 1).collect();
        assert!(helpers.len() <= limit);
    }

    #[test]
    fn an_error_ends_the_read() {
        let parts: Vec<usize> = (0..1000).collect();
        for bad in [0, 1, 999] {
            let read = |part: &usize| if *part == bad { Err(Error::Compacted) } else { Ok(()) };
            assert!(matches!(read_parts(&parts, read), Err(Error::Compacted)));
        }
    }
}
