//! Tests of the leases with a manual clock.

mod lost_quorum;

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::leasepb;
use etcd_storage::{Batch, Storage, StorageOptions, Table};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use prost::Message as _;
use std::cell::RefCell;
use std::collections::BTreeMap;
use tempfile::TempDir;

use crate::{Clock, Error, Leadership, LeaseWriter, Lessor, MAX_TTL_SECONDS, Renewal};

const RETRY: Duration = Duration::from_secs(7);
const EXTENSION: Duration = Duration::from_secs(1);

struct Harness {
    storage: Storage,
    clock: Clock,
    lessor: Lessor,
    writer: LeaseWriter,
    /// Declared last, so that the storage is closed before its files are removed. Otherwise closing
    /// it takes seconds.
    _directory: TempDir,
}

impl Harness {
    fn new() -> Harness {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default())
            .expect("an empty storage");
        let clock = Clock::manual();
        let (lessor, writer) = Lessor::open(&storage, [], clock.clone()).expect("no leases");
        Harness { _directory: directory, storage, clock, lessor, writer }
    }

    /// Removes all leases. This is faster than creating a new harness.
    fn clear(&mut self) {
        let mut batch = Batch::new();
        batch.delete_range(Table::Lease, &[]..&[]);
        self.storage.commit(batch).expect("the storage works");
        self.clock = Clock::manual();
        self.reopen(&[]);
    }

    fn leading() -> Harness {
        let harness = Harness::new();
        harness.promote(1);
        harness
    }

    fn promote(&self, term: u64) {
        self.lessor.promote(Leadership { term, extension: EXTENSION, checkpoint_interval: None });
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut LeaseWriter, &mut Batch) -> T) -> T {
        let mut batch = Batch::new();
        let result = change(&mut self.writer, &mut batch);
        self.storage.commit(batch).expect("the storage works");
        result
    }

    fn grant(&mut self, id: i64, ttl_seconds: i64) {
        self.change(|writer, batch| writer.grant(id, ttl_seconds, batch)).expect("a lease");
    }

    fn revoke(&mut self, id: i64) -> Vec<Bytes> {
        self.change(|writer, batch| writer.revoke(id, batch)).expect("the lease exists")
    }

    fn wait(&self, seconds: f64) {
        self.clock.advance(Duration::from_secs_f64(seconds));
    }

    fn due(&self) -> Vec<i64> {
        self.lessor.due(500, RETRY).ids
    }

    fn remaining(&self, id: i64) -> i64 {
        self.lessor.time_to_live(id).expect("the lease exists").left_seconds
    }

    fn is_renewed(&self, id: i64) -> bool {
        matches!(self.lessor.renew(id), Ok(Renewal::Renewed { .. }))
    }

    fn reopen(&mut self, leased: &[(&'static str, i64)]) {
        let leased = leased.iter().map(|(key, id)| (Bytes::from_static(key.as_bytes()), *id));
        let (lessor, writer) =
            Lessor::open(&self.storage, leased, self.clock.clone()).expect("leases");
        self.lessor = lessor;
        self.writer = writer;
    }

    fn rows(&self) -> Vec<leasepb::Lease> {
        let mut rows = Vec::new();
        let scanned = self.storage.scan(Table::Lease, &[]..&[], |key, value| {
            let row = leasepb::Lease::decode(value).expect("a lease");
            assert_eq!(key, row.id.to_be_bytes());
            rows.push(row);
            std::ops::ControlFlow::Continue(())
        });
        scanned.expect("the storage works");
        rows
    }
}

#[test]
fn a_lease_is_granted_once_and_stored_as_etcd_stores_it() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    harness.grant(-1, MAX_TTL_SECONDS);
    harness.change(|writer, batch| {
        assert!(matches!(writer.grant(7, 20, batch), Err(Error::Exists)));
        assert!(matches!(writer.grant(0, 20, batch), Err(Error::NotFound)));
        let too_large = writer.grant(7, MAX_TTL_SECONDS + 1, batch);
        assert!(
            matches!(too_large, Err(Error::TtlTooLarge)),
            "the time to live is checked before the id"
        );
        assert!(matches!(writer.revoke(8, batch), Err(Error::NotFound)));
        assert!(batch.is_empty());
    });
    let row = |id, ttl| leasepb::Lease { id, ttl, ..Default::default() };
    assert_eq!(harness.rows(), [row(7, 10), row(-1, MAX_TTL_SECONDS)]);
    harness.revoke(7);
    assert_eq!(harness.rows(), [row(-1, MAX_TTL_SECONDS)]);
    assert!(!harness.lessor.contains(7) && harness.lessor.contains(-1));
}

#[test]
fn the_keys_of_a_lease_are_sorted_and_survive_a_restart() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    harness.grant(8, 10);
    for key in ["b", "c", "a", "b"] {
        harness.writer.attach(7, key.as_bytes());
    }
    harness.writer.attach(9, b"nobody's");
    harness.writer.detach(7, b"c");
    harness.writer.detach(8, b"a");
    assert_eq!(harness.lessor.keys(7), ["a", "b"]);
    assert!(harness.lessor.keys(8).is_empty() && harness.lessor.keys(9).is_empty());
    harness.reopen(&[("b", 7), ("lost", 9), ("a", 7), ("z", 8)]);
    assert_eq!(harness.lessor.keys(7), ["a", "b"]);
    assert_eq!(harness.revoke(7), ["a", "b"]);
    assert_eq!(harness.revoke(8), ["z"]);
}

#[test]
fn a_lease_can_have_many_keys() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    let keys: Vec<String> = (0..3000).map(|number| format!("{number:04}")).collect();
    for key in keys.iter().rev() {
        harness.writer.attach(7, key.as_bytes());
    }
    assert_eq!(harness.lessor.keys(7), keys);
    assert_eq!(harness.revoke(7), keys);
}

#[test]
fn a_lease_expires_after_its_time_unless_it_is_renewed() {
    let mut harness = Harness::leading();
    harness.grant(7, 10);
    harness.grant(8, 10);
    assert_eq!(harness.remaining(7), 10);
    harness.wait(9.5);
    assert_eq!((harness.remaining(7), harness.due()), (0, vec![]));
    assert!(harness.is_renewed(7));
    harness.wait(0.5);
    assert_eq!(harness.due(), [8]);
    assert_eq!(harness.remaining(7), 9);
    harness.wait(9.5);
    assert_eq!(harness.due(), [8, 7], "the first one has waited long enough to be tried again");
    harness.wait(3.0);
    assert_eq!((harness.remaining(7), harness.remaining(8)), (-3, -12));
}

#[test]
fn an_expired_lease_is_due_again_only_after_a_while() {
    let mut harness = Harness::leading();
    harness.grant(7, 2);
    harness.wait(2.0);
    assert_eq!(harness.due(), [7]);
    harness.wait(6.9);
    assert!(harness.due().is_empty());
    harness.wait(0.1);
    assert_eq!(harness.due(), [7]);
    harness.revoke(7);
    harness.wait(60.0);
    assert!(harness.due().is_empty());
}

#[test]
fn expired_leases_are_returned_by_expiry_and_up_to_the_limit() {
    let mut harness = Harness::leading();
    for id in 1..=5000 {
        harness.grant(id, 10 + id % 7);
    }
    // A renewal leaves the entry in the queue where it is. The order must still be that of the
    // expiries.
    harness.wait(5.0);
    for id in (1..=5000).step_by(3) {
        assert!(harness.is_renewed(id));
    }
    harness.wait(60.0);
    let mut seen = Vec::new();
    loop {
        let due = harness.lessor.due(500, RETRY);
        assert!(due.ids.len() <= 500 && due.term == 1);
        if due.ids.is_empty() {
            break;
        }
        seen.extend(due.ids);
    }
    let expiry = |id: &i64| 10 + id % 7 + if id % 3 == 1 { 5 } else { 0 };
    assert!(seen.is_sorted_by_key(expiry));
    seen.sort_unstable();
    assert_eq!(seen, (1..=5000).collect::<Vec<_>>());
}

#[tokio::test]
async fn the_renewal_of_an_expired_lease_waits_for_its_revocation() {
    let mut harness = Harness::leading();
    harness.grant(7, 10);
    harness.grant(8, 10);
    harness.wait(10.0);
    let expired = |id| match harness.lessor.renew(id) {
        Ok(Renewal::Expired(revocation)) => revocation,
        other => panic!("{other:?}"),
    };
    let (revoked, demoted) = (expired(7), expired(8));
    let mut revoked = Box::pin(revoked.wait());
    assert!(is_pending(&mut revoked).await);
    harness.revoke(7);
    revoked.await;
    assert!(matches!(harness.lessor.renew(7), Err(Error::NotFound)));
    let mut demoted = Box::pin(demoted.wait());
    assert!(is_pending(&mut demoted).await);
    harness.lessor.demote();
    demoted.await;
    assert!(matches!(harness.lessor.renew(8), Err(Error::NotPrimary)));
}

/// Whether a future is not ready when it is polled.
async fn is_pending(future: &mut (impl Future<Output = ()> + Unpin)) -> bool {
    tokio::select! {
        biased;
        () = future => false,
        () = std::future::ready(()) => true,
    }
}

#[test]
fn only_the_leader_knows_when_a_lease_expires() {
    let mut harness = Harness::new();
    harness.grant(7, 2);
    harness.wait(100.0);
    assert!(harness.lessor.due(500, RETRY).ids.is_empty());
    assert!(matches!(harness.lessor.renew(7), Err(Error::NotPrimary)));
    assert!(matches!(harness.lessor.time_to_live(7), Err(Error::NotPrimary)));
    assert!(matches!(harness.lessor.time_to_live(8), Err(Error::NotFound)));
    assert_eq!((harness.lessor.ids(), harness.lessor.term()), (vec![7], None));
}

#[test]
fn a_promotion_extends_every_lease() {
    let mut harness = Harness::leading();
    harness.grant(7, 10);
    harness.wait(9.0);
    harness.promote(1);
    assert_eq!(harness.remaining(7), 1, "it was promoted in this term already");
    harness.lessor.demote();
    harness.wait(100.0);
    harness.promote(2);
    assert_eq!(harness.remaining(7), 11);
    harness.wait(10.9);
    assert!(harness.due().is_empty());
    harness.wait(0.1);
    let due = harness.lessor.due(500, RETRY);
    assert_eq!((due.ids, due.term), (vec![7], 2));
    // A promotion in a later term does not need a demotion before it.
    harness.promote(3);
    assert_eq!((harness.remaining(7), harness.due()), (11, vec![]));
    // A renewal before the leases are queued replaces the extended time to live.
    harness.promote(4);
    assert!(harness.is_renewed(7));
    assert_eq!(harness.remaining(7), 10);
    harness.wait(10.0);
    assert_eq!(harness.due(), [7]);
}

#[test]
fn a_renewal_right_after_a_promotion_can_make_a_lease_expire_earlier() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    harness.promote(2);
    assert!(harness.due().is_empty());
    assert!(harness.is_renewed(7));
    harness.wait(10.0);
    assert_eq!(harness.due(), [7]);
}

#[test]
fn a_lease_granted_in_the_leaders_own_term_is_not_extended() {
    let mut harness = Harness::new();
    harness.grant(7, 10);
    harness.writer.enter_term(2);
    // The member is the leader already, but the lessor is not promoted yet.
    harness.grant(8, 10);
    harness.wait(3.0);
    harness.promote(2);
    assert_eq!((harness.remaining(7), harness.remaining(8)), (11, 7));
    harness.wait(7.0);
    assert_eq!(harness.due(), [8]);
    // In the next term another leader may have renewed it.
    harness.writer.enter_term(3);
    harness.grant(9, 10);
    assert!(harness.due().is_empty());
    harness.promote(3);
    assert_eq!((harness.remaining(7), harness.remaining(8), harness.remaining(9)), (11, 11, 10));
}

#[test]
fn a_lease_that_could_not_be_revoked_is_due_again_at_once() {
    let mut harness = Harness::leading();
    harness.grant(7, 2);
    harness.grant(8, 20);
    harness.wait(2.0);
    assert_eq!((harness.due(), harness.due()), (vec![7], vec![]));
    harness.lessor.put_back(&[7, 8, 9]);
    assert_eq!((harness.due(), harness.due()), (vec![7], vec![]));
}

#[test]
fn expiries_are_spread_after_a_promotion() {
    let mut harness = Harness::new();
    for id in 1..=4000 {
        harness.grant(id, 10);
    }
    harness.promote(2);
    assert!(harness.due().is_empty());
    let mut expired = 0;
    for second in 0..20 {
        harness.wait(1.0);
        let now = harness.lessor.due(5000, RETRY * 100).ids.len();
        assert!(now <= 751, "{now} in second {second}");
        assert!(now == 0 || second >= 10);
        expired += now;
    }
    assert_eq!(expired, 4000);
}

#[test]
fn ids_are_ordered_by_expiry_on_the_leader() {
    let mut harness = Harness::new();
    harness.grant(3, 10);
    harness.grant(-5, 30);
    harness.grant(1, 20);
    assert_eq!(harness.lessor.ids(), [-5, 1, 3]);
    harness.promote(1);
    assert_eq!(harness.lessor.ids(), [3, 1, -5]);
    harness.wait(15.0);
    assert!(matches!(harness.lessor.renew(3), Ok(Renewal::Expired(_))));
    assert!(harness.is_renewed(1));
    assert_eq!(harness.lessor.ids(), [3, -5, 1]);
}

#[test]
fn the_remaining_time_of_long_leases_is_checkpointed() {
    let mut harness = Harness::new();
    let interval = Duration::from_secs(300);
    harness.grant(7, 1000);
    harness.grant(8, 300);
    let promote = |harness: &Harness, term| {
        harness.lessor.promote(Leadership {
            term,
            extension: EXTENSION,
            checkpoint_interval: Some(interval),
        });
        assert!(harness.due().is_empty());
    };
    promote(&harness, 1);
    harness.grant(9, 2000);
    assert!(harness.lessor.due_checkpoints(10).is_empty());
    harness.wait(300.0);
    assert_eq!(harness.lessor.due_checkpoints(1), [(7, 701)]);
    assert_eq!(harness.lessor.due_checkpoints(10), [(9, 1700)]);
    assert!(harness.lessor.due_checkpoints(10).is_empty());
    harness.change(|writer, batch| {
        writer.checkpoint(7, 701, batch);
        writer.checkpoint(6, 1, batch);
    });
    assert_eq!((harness.remaining(7), harness.lessor.remaining_at_checkpoint(7)), (701, 701));
    harness.wait(300.0);
    assert_eq!(
        harness.lessor.due_checkpoints(10),
        [(7, 401), (9, 1400)],
        "that of 9 was never applied"
    );
    harness.change(|writer, batch| writer.checkpoint(7, 401, batch));
    harness.reopen(&[]);
    promote(&harness, 2);
    assert_eq!((harness.remaining(7), harness.remaining(9)), (402, 2001));
    // Zero means the whole time to live.
    harness.change(|writer, batch| writer.checkpoint(7, 0, batch));
    promote(&harness, 3);
    assert_eq!(harness.remaining(7), 1001);
    assert_eq!(harness.lessor.remaining_at_checkpoint(8), 0);
}

#[test]
fn a_snapshot_replaces_all_leases_and_demotes_the_lessor() {
    let mut harness = Harness::leading();
    harness.grant(7, 10);
    harness.writer.attach(7, b"a");
    let other = Harness::new();
    let mut batch = Batch::new();
    let row = leasepb::Lease { id: 8, ttl: 20, remaining_ttl: 5, owner: String::new() };
    batch.put(Table::Lease, &8i64.to_be_bytes(), &row.encode_to_vec());
    other.storage.commit(batch).expect("the storage works");
    let leased = [(Bytes::from_static(b"b"), 8)];
    harness.writer.reload(&other.storage, leased).expect("leases");
    assert_eq!((harness.lessor.ids(), harness.lessor.term()), (vec![8], None));
    assert_eq!(harness.lessor.keys(8), ["b"]);
    harness.promote(2);
    assert_eq!(harness.remaining(8), 6);
}

#[test]
fn an_invalid_row_is_reported() {
    let harness = Harness::new();
    for (key, value) in [(&b"12345678"[..], &b"\xff"[..]), (b"12345678", b"\x08\x01")] {
        let mut batch = Batch::new();
        batch.put(Table::Lease, key, value);
        harness.storage.commit(batch).expect("the storage works");
        let opened = Lessor::open(&harness.storage, [], Clock::manual());
        assert!(matches!(opened, Err(Error::Damaged(_))));
    }
}

/// A random operation.
#[derive(Debug, Clone)]
enum Step {
    Grant(i64, i64),
    Revoke(i64),
    Renew(i64),
    Wait(u64),
    Promote,
    Demote,
}

fn step() -> impl Strategy<Value = Step> {
    let id = 1..6i64;
    prop_oneof![
        (id.clone(), 2..20i64).prop_map(|(id, ttl)| Step::Grant(id, ttl)),
        id.clone().prop_map(Step::Revoke),
        id.prop_map(Step::Renew),
        (1..8000u64).prop_map(Step::Wait),
        Just(Step::Promote),
        Just(Step::Demote),
    ]
}

/// The time to live and the expiry of each lease in microseconds. There is no expiry while this
/// member is not the leader.
#[derive(Debug, Default)]
struct Model {
    now: u64,
    term: u64,
    is_leading: bool,
    leases: BTreeMap<i64, (u64, Option<u64>)>,
}

impl Model {
    fn expired(&self) -> Vec<i64> {
        let expired = self.leases.iter().filter(|(_, (_, expiry))| *expiry <= Some(self.now));
        expired.filter(|(_, (_, expiry))| expiry.is_some()).map(|(id, _)| *id).collect()
    }

    /// Applies a step to the model and to the lessor, and compares them.
    fn apply(&mut self, harness: &mut Harness, step: Step) -> Result<(), TestCaseError> {
        match step {
            Step::Grant(id, ttl) if !self.leases.contains_key(&id) => {
                harness.grant(id, ttl);
                let ttl = ttl as u64 * 1_000_000;
                let expiry = self.is_leading.then_some(self.now + ttl);
                self.leases.insert(id, (ttl, expiry));
            }
            Step::Grant(..) => {}
            Step::Revoke(id) => {
                if self.leases.remove(&id).is_some() {
                    harness.revoke(id);
                }
            }
            Step::Renew(id) => {
                let is_live = self.is_leading && !self.expired().contains(&id);
                let lease = self.leases.get_mut(&id).filter(|_| is_live);
                let is_live = lease.is_some();
                if let Some((ttl, expiry)) = lease {
                    *expiry = Some(self.now + *ttl);
                }
                prop_assert_eq!(harness.is_renewed(id), is_live);
            }
            Step::Wait(milliseconds) => {
                self.now += milliseconds * 1000;
                harness.clock.advance(Duration::from_millis(milliseconds));
            }
            Step::Promote => {
                self.term += 1;
                self.is_leading = true;
                let now = self.now;
                self.set_all(|ttl| Some(now + 1_000_000 + ttl));
                harness.promote(self.term);
            }
            Step::Demote => {
                self.is_leading = false;
                self.set_all(|_| None);
                harness.lessor.demote();
            }
        }
        // With so short a retry time all expired leases are returned each time.
        self.now += 1;
        harness.clock.advance(Duration::from_micros(1));
        let mut due = harness.lessor.due(500, Duration::from_nanos(1)).ids;
        due.sort_unstable();
        prop_assert_eq!(due, self.expired());
        Ok(())
    }

    fn set_all(&mut self, expiry: impl Fn(u64) -> Option<u64>) {
        for (ttl, at) in self.leases.values_mut() {
            *at = expiry(*ttl);
        }
    }
}

#[test]
fn leases_expire_as_in_the_model() {
    let harness = RefCell::new(Harness::new());
    let steps = prop::collection::vec(step(), 0..80);
    let outcome = TestRunner::default().run(&steps, |steps| {
        let mut harness = harness.borrow_mut();
        harness.clear();
        let mut model = Model::default();
        steps.into_iter().try_for_each(|step| model.apply(&mut harness, step))
    });
    outcome.expect("lessor and model agree");
}

#[test]
fn a_stored_ttl_below_the_minimum_lasts_for_the_minimum() {
    let mut harness = Harness::new();
    harness.lessor.set_min_ttl(8);
    harness.grant(1, 0);
    harness.writer.reload(&harness.storage, []).expect("the storage works");
    harness.promote(1);
    harness.wait(8.5);
    assert!(matches!(harness.lessor.renew(1), Ok(Renewal::Renewed { ttl_seconds: 8 })));
    harness.wait(7.5);
    assert!(harness.due().is_empty());
    harness.wait(1.0);
    assert_eq!(harness.due(), [1]);
}

#[test]
fn the_ids_of_an_owner_are_sorted_and_outlast_a_restart() {
    let mut harness = Harness::new();
    for (id, owner) in [(9, Some("\0/a/")), (-2, Some("\0/a/")), (3, Some("ann")), (4, None)] {
        harness.change(|writer, batch| writer.grant_to(owner, id, 10, batch)).expect("a lease");
    }
    harness.reopen(&[]);
    assert_eq!(harness.lessor.ids_owned_by("\0/a/"), [-2, 9]);
    harness.revoke(9);
    assert_eq!(harness.lessor.ids_owned_by("\0/a/"), [-2]);
    assert!(harness.lessor.ids_owned_by("bob").is_empty());
}
