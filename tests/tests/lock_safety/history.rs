//! The history of all clients' requests and responses.
//!
//! Times are conservative. A client holds a lock from the arrival of the response until it sends a
//! release or a revoke, or until one TTL after it sent the last acknowledged renewal.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The handle through which all clients record. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct History {
    record: Arc<Mutex<Record>>,
}

/// The contents of a [`History`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    pub(crate) leases: BTreeMap<i64, Lease>,
    pub(crate) holds: Vec<Hold>,
    /// Violations that are evident without the checker.
    pub(crate) violations: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) ttl: Duration,
    /// The server guarantees the lease until this time, unless it is revoked.
    pub(crate) valid_until: Instant,
    /// When the last response to a grant or a renewal arrived.
    pub(crate) last_acknowledged: Instant,
    /// The renewals for which the client stopped waiting.
    pub(crate) unacknowledged: Vec<UnacknowledgedRenewal>,
    /// The member and the send time of the pending renewal.
    in_flight: Option<(usize, Instant)>,
    /// When the client sent a revoke.
    pub(crate) revoked: Option<Instant>,
    pub(crate) renewals: u64,
    /// The index in [`Record::holds`] of the client's latest hold.
    last_hold: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct UnacknowledgedRenewal {
    /// The member to which the renewal was sent.
    pub(crate) member: usize,
    pub(crate) sent: Instant,
    /// When the client stopped waiting.
    pub(crate) given_up: Instant,
}

/// A period in which a client holds a lock, leads an election, or has a service key.
#[derive(Debug, Clone)]
pub(crate) struct Hold {
    /// How the client acquired it, for messages.
    pub(crate) by: String,
    /// The name of the lock or election, which has one holder at a time.
    pub(crate) queue: String,
    pub(crate) key: String,
    pub(crate) lease: i64,
    /// A revision at which the key existed.
    pub(crate) revision: i64,
    pub(crate) from: Instant,
    /// When the client sent the release.
    pub(crate) released: Option<Instant>,
}

impl History {
    fn lock(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a copy of the history so far.
    pub(crate) fn record(&self) -> Record {
        self.lock().clone()
    }

    pub(crate) fn report_violation(&self, message: String) {
        self.lock().violations.push(message);
    }

    pub(crate) fn granted(&self, id: i64, ttl: Duration, sent: Instant, at: Instant) {
        let lease = Lease {
            ttl,
            valid_until: sent + ttl,
            last_acknowledged: at,
            unacknowledged: Vec::new(),
            in_flight: None,
            revoked: None,
            renewals: 0,
            last_hold: None,
        };
        let mut record = self.lock();
        if record.leases.insert(id, lease).is_some() {
            record.violations.push(format!("the lease {id} was granted twice"));
        }
    }

    /// Records that a renewal is about to be sent. A pending renewal becomes unacknowledged.
    pub(crate) fn renewing(&self, id: i64, member: usize) {
        self.with_lease(id, |lease| {
            lease.give_up();
            lease.in_flight = Some((member, Instant::now()));
        });
    }

    pub(crate) fn renewed(&self, id: i64, sent: Instant, at: Instant) {
        self.with_lease(id, |lease| {
            lease.valid_until = lease.valid_until.max(sent + lease.ttl);
            lease.last_acknowledged = lease.last_acknowledged.max(at);
            lease.in_flight = None;
            lease.renewals += 1;
        });
    }

    /// Records that the server reported the lease as gone. That is a violation unless its TTL has
    /// passed or its client revoked it.
    pub(crate) fn gone(&self, id: i64, at: Instant) {
        let mut record = self.lock();
        let Some(lease) = record.leases.get_mut(&id) else { return };
        lease.in_flight = None;
        if lease.revoked.is_none() && at < lease.valid_until {
            let remaining = lease.valid_until - at;
            let violation =
                format!("the lease {id} is said to be gone {remaining:?} early: {lease:?}");
            record.violations.push(violation);
        }
    }

    /// Records that the client stopped renewing. A renewal may still be in flight.
    pub(crate) fn abandoned(&self, id: i64) {
        self.with_lease(id, Lease::give_up);
    }

    /// Like [`History::abandoned`], for a client that does not report its pending renewal.
    pub(crate) fn vanished(&self, id: i64, member: usize, at: Instant) {
        let renewal = UnacknowledgedRenewal { member, sent: at, given_up: at };
        self.with_lease(id, |lease| lease.unacknowledged.push(renewal));
    }

    /// Records that all clients stopped renewing.
    pub(crate) fn all_abandoned(&self) {
        self.lock().leases.values_mut().for_each(Lease::give_up);
    }

    /// Records that a client is about to revoke its lease, which ends all its holds.
    pub(crate) fn revoking(&self, id: i64, at: Instant) {
        self.with_lease(id, |lease| {
            lease.revoked.get_or_insert(at);
        });
    }

    pub(crate) fn count_holds(&self) -> usize {
        self.lock().holds.len()
    }

    pub(crate) fn acquired(&self, hold: Hold) {
        let mut record = self.lock();
        let number = record.holds.len();
        let lease = record.leases.get_mut(&hold.lease).expect("only what was granted is used");
        lease.last_hold = Some(number);
        record.holds.push(hold);
    }

    /// Records that a client is about to release the lease's latest hold.
    pub(crate) fn releasing(&self, lease: i64, at: Instant) {
        let mut record = self.lock();
        let hold = record.leases.get(&lease).and_then(|lease| lease.last_hold);
        record.holds[hold.expect("a release follows a hold")].released.get_or_insert(at);
    }

    fn with_lease(&self, id: i64, update: impl FnOnce(&mut Lease)) {
        update(self.lock().leases.get_mut(&id).expect("only what was granted is renewed"));
    }
}

impl Lease {
    fn give_up(&mut self) {
        if let Some((member, sent)) = self.in_flight.take() {
            self.unacknowledged.push(UnacknowledgedRenewal {
                member,
                sent,
                given_up: Instant::now(),
            });
        }
    }
}
