//! The clients' record of their leases, which bounds how long each lease must and may live.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// All leases and all violations. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct History {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// When the clients started to abandon leases.
    began: OnceLock<Instant>,
    leases: Mutex<BTreeMap<i64, Lease>>,
    violations: Mutex<Vec<String>>,
    violation_reported: Condvar,
}

#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) ttl: Duration,
    pub(crate) keys: Vec<String>,
    /// How long after [`History::begin`] the client stops renewing; `None` means never.
    pub(crate) abandon_after: Option<Duration>,
    /// When the last acknowledged renewal was sent. The lease lives at least one TTL from then.
    pub(crate) renewed: Instant,
    /// The lease was certainly not renewed after this time.
    pub(crate) last_possible_renewal: Instant,
    pub(crate) renewals: u64,
    /// Whether the client could not renew in time because no member responded.
    pub(crate) starved: bool,
    /// The longest time between two keep-alive responses.
    pub(crate) longest_gap: Duration,
}

impl History {
    /// Starts the clock for [`Lease::abandon_after`].
    pub(crate) fn begin(&self) {
        self.shared.began.get_or_init(Instant::now);
    }

    /// Notes a lease that was granted and has its keys.
    pub(crate) fn add(&self, id: i64, lease: Lease) {
        let known = lock(&self.shared.leases).insert(id, lease);
        assert!(known.is_none(), "the lease {id} was granted twice");
    }

    /// Whether the client has stopped renewing the lease at `now`.
    pub(crate) fn is_abandoned_at(&self, lease: &Lease, now: Instant) -> bool {
        match (self.shared.began.get(), lease.abandon_after) {
            (Some(&began), Some(after)) => now >= began + after,
            _ => false,
        }
    }

    /// Whether the client has stopped renewing the lease, which must exist.
    pub(crate) fn is_abandoned(&self, id: i64) -> bool {
        self.is_abandoned_at(&lock(&self.shared.leases)[&id], Instant::now())
    }

    /// Records an acknowledged renewal and returns the lease's TTL.
    pub(crate) fn renewed(&self, id: i64, sent: Instant) -> Duration {
        let mut leases = lock(&self.shared.leases);
        let lease = leases.get_mut(&id).expect("only what was granted is renewed");
        let now = Instant::now();
        lease.longest_gap = lease.longest_gap.max(now - lease.last_possible_renewal);
        (lease.renewed, lease.last_possible_renewal) = (sent, now);
        lease.renewals += 1;
        lease.ttl
    }

    /// Records that a lease expired although its client still renews it. That is a violation unless
    /// the client got no response for a full TTL; then the lease counts as abandoned since its last
    /// acknowledged renewal.
    pub(crate) fn lost(&self, id: i64) {
        let mut leases = lock(&self.shared.leases);
        let lease = leases.get_mut(&id).expect("only what was granted is renewed");
        let elapsed = lease.renewed.elapsed();
        if elapsed < lease.ttl {
            return self.report_violation(format!("renewed {elapsed:?} ago, and gone: {lease:?}"));
        }
        let since = |began: &Instant| lease.renewed.saturating_duration_since(*began);
        lease.abandon_after = Some(self.shared.began.get().map_or(Duration::ZERO, since));
        lease.starved = true;
    }

    /// Records a renewal without a response, which may have taken effect at any time until now.
    pub(crate) fn gave_up(&self, id: i64) {
        let mut leases = lock(&self.shared.leases);
        leases.get_mut(&id).expect("only what was granted is renewed").last_possible_renewal =
            Instant::now();
    }

    /// Returns the lease at this position in id order, if any.
    pub(crate) fn nth(&self, number: usize) -> Option<(i64, Lease)> {
        let leases = lock(&self.shared.leases);
        leases.iter().nth(number).map(|(id, lease)| (*id, lease.clone()))
    }

    pub(crate) fn leases(&self) -> BTreeMap<i64, Lease> {
        lock(&self.shared.leases).clone()
    }

    /// Records a violation, which fails the test.
    pub(crate) fn report_violation(&self, message: String) {
        lock(&self.shared.violations).push(message);
        self.shared.violation_reported.notify_all();
    }

    /// Waits for `time`, and panics as soon as a violation is reported.
    #[track_caller]
    pub(crate) fn expect_no_violation_for(&self, time: Duration) {
        let violations = lock(&self.shared.violations);
        let quiet = |violations: &mut Vec<String>| violations.is_empty();
        let waited = self.shared.violation_reported.wait_timeout_while(violations, time, quiet);
        let violations = waited.unwrap_or_else(PoisonError::into_inner).0.clone();
        assert!(
            violations.is_empty(),
            "{} violations: {:#?}",
            violations.len(),
            first(&violations)
        );
    }
}

/// Truncates the list to a readable length.
fn first(violations: &[String]) -> &[String] {
    &violations[..violations.len().min(20)]
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
