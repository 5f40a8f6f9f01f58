//! The fault injector, which decides which call fails and how.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fuser::Errno;

/// What happens to a call.
#[derive(Debug, Clone, Copy)]
pub enum Fault {
    /// The call has no effect and returns this error.
    Fail(Errno),
    /// The call takes effect but returns this error, as when NFS loses a reply.
    FailAfterEffect(Errno),
    /// The call is delayed by this time.
    Delay(Duration),
}

/// A fault, and the call that it is injected into.
#[derive(Debug, Clone, Copy)]
pub struct FaultPlan {
    /// The number of mutating calls to let pass first.
    pub after: u64,
    /// The fault to inject.
    pub fault: Fault,
}

/// The configured faults and the call counter.
#[derive(Debug, Default)]
pub(super) struct Faults {
    calls: AtomicU64,
    planned: Mutex<Planned>,
    forbidden: Mutex<Vec<(&'static str, Errno)>>,
    slow: Mutex<Vec<(&'static str, Duration)>>,
    /// Each is an inode and an offset.
    bad_sectors: Mutex<Vec<(u64, u64)>>,
}

#[derive(Debug, Default)]
struct Planned {
    plan: Option<FaultPlan>,
    /// The sequence number of the call that gets the fault.
    number: u64,
    injected: Option<String>,
}

impl Faults {
    pub(super) fn calls(&self) -> u64 {
        self.calls.load(Ordering::SeqCst)
    }

    pub(super) fn forbid(&self, call: &'static str, error: Errno) {
        self.forbidden.lock().expect(POISON).push((call, error));
    }

    pub(super) fn slow_down(&self, call: &'static str, time: Duration) {
        self.slow.lock().expect(POISON).push((call, time));
    }

    pub(super) fn plan(&self, plan: FaultPlan) {
        let number = self.calls() + plan.after;
        *self.planned.lock().expect(POISON) = Planned { plan: Some(plan), number, injected: None };
    }

    pub(super) fn add_bad_sector(&self, inode: u64, offset: u64) {
        self.bad_sectors.lock().expect(POISON).push((inode, offset));
    }

    pub(super) fn has_bad_sector(&self, inode: u64, bytes: Range<u64>) -> bool {
        self.bad_sectors
            .lock()
            .expect(POISON)
            .iter()
            .any(|it| it.0 == inode && bytes.contains(&it.1))
    }

    pub(super) fn heal(&self) -> Option<String> {
        self.bad_sectors.lock().expect(POISON).clear();
        std::mem::take(&mut *self.planned.lock().expect(POISON)).injected
    }

    /// Runs `work`, and injects any fault that is configured for this call.
    pub(super) fn perform<T>(
        &self,
        call: &str,
        work: impl FnOnce() -> std::io::Result<T>,
    ) -> Result<T, Errno> {
        let forbidden = self.forbidden.lock().expect(POISON);
        if let Some((_, error)) = forbidden.iter().find(|(name, _)| *name == call) {
            return Err(*error);
        }
        drop(forbidden);
        let slow = self.slow.lock().expect(POISON);
        let time = slow.iter().rfind(|(name, _)| *name == call).map(|(_, time)| *time);
        drop(slow);
        std::thread::sleep(time.unwrap_or_default());
        let number = self.calls.fetch_add(1, Ordering::SeqCst);
        match self.fault_of(number, call) {
            Some(Fault::Fail(error)) => return Err(error),
            Some(Fault::FailAfterEffect(error)) => {
                return work().map_err(Errno::from).and(Err(error));
            }
            Some(Fault::Delay(time)) => std::thread::sleep(time),
            None => {}
        }
        work().map_err(Errno::from)
    }

    fn fault_of(&self, number: u64, call: &str) -> Option<Fault> {
        let mut planned = self.planned.lock().expect(POISON);
        let plan = planned.plan?;
        if number != planned.number {
            return None;
        }
        planned.injected = Some(format!("{call}: {:?}", plan.fault));
        Some(plan.fault)
    }
}

const POISON: &str = "nothing panics while it holds the lock";
