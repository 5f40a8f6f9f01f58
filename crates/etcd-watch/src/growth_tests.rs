//! Many watchers beside many changes: their costs add up, and do not multiply.

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Kind};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::changes::Changes;
use crate::harness::Harness;
use crate::index::Index;
use crate::{Filter, Interest, Notification};

fn key(number: usize) -> Bytes {
    format!("{number:06}").into()
}

#[test]
fn a_revision_visits_each_of_its_watchers_once() {
    let mut harness = Harness::new();
    harness.batch(vec![(0..1000).map(|at| (key(at), Some(Bytes::new()))).collect()], |_| {});
    let history = harness.mvcc.history(2, &|_| true, Default::default()).expect("a history");
    let changes = Changes::of_txn(history.events).expect("changes");
    let mut index = Index::default();
    (0..100).for_each(|id| index.insert(&KeyRange::Span(key(id), key(900 + id)), id, id));
    let mut visits = Vec::new();
    index.dispatch(&changes, |id, span| visits.push((*id, span)));
    assert_eq!(visits, Vec::from_iter((0..100).map(|id| (id, id..900 + id))));
}

#[test]
fn a_watcher_gets_its_changes_of_a_txn_in_the_order_of_the_txn() {
    let (mut harness, mut random) = (Harness::new(), StdRng::seed_from_u64(1));
    for _ in 0..50 {
        let mut stream = harness.hub.stream();
        let interests = [(); 40].map(|()| {
            let [start, end] = [(); 2].map(|()| key(random.random_range(0..12)));
            let range = if start < end { KeyRange::Span(start, end) } else { KeyRange::One(start) };
            let [no_puts, no_deletes] = [(); 2].map(|()| random.random_ratio(1, 4));
            Interest { range, start_revision: 0, filter: Filter { no_puts, no_deletes } }
        });
        interests.iter().for_each(|it| _ = stream.watch(0, it.clone()).expect("a watcher"));
        let steps = [(); 10]
            .map(|()| (key(random.random_range(0..12)), random.random_bool(0.6).then(Bytes::new)));
        let start = harness.writer.revision() + 1;
        harness.batch(vec![steps.into()], |_| {});
        let all = harness.mvcc.history(start, &|_| true, Default::default()).expect("a history");
        let mut received = vec![Vec::<(Bytes, Kind)>::new(); interests.len()];
        while let Some(Notification::Changed(changed)) = stream.next_ready() {
            assert_eq!(changed.count(), changed.iter().count());
            assert!(
                changed.iter().skip(1).map(|it| &it.kv).eq(changed.iter().map(|it| &it.kv).skip(1))
            );
            let changes = changed.iter().map(|change| (change.kv.key.clone(), change.kind));
            received[changed.id as usize].extend(changes);
        }
        for (Interest { range, filter, .. }, received) in interests.iter().zip(received) {
            let wanted =
                all.events.iter().filter(|it| range.contains(&it.key) && filter.accepts(it.kind));
            assert_eq!(received, Vec::from_iter(wanted.map(|it| (it.key.clone(), it.kind))));
        }
    }
}

#[tokio::test]
async fn watchers_that_resume_together_are_each_visited_a_few_times() {
    const WATCHERS: usize = 30_000;
    let mut harness = Harness::new();
    harness.batch((0..WATCHERS).map(|at| vec![(key(at), Some(Bytes::new()))]).collect(), |_| {});
    let mut stream = harness.hub.stream();
    for at in (0..WATCHERS).rev() {
        let (range, start_revision) = (KeyRange::One(key(at)), at as i64 + 2);
        let interest = Interest { range, start_revision, filter: Filter::default() };
        stream.watch(start_revision, interest).expect("a watcher");
        // The first read cannot end, since this task does not yield.
        assert!(stream.next_ready().is_none());
    }
    let mut seen = Vec::new();
    while seen.len() < WATCHERS {
        let Ok(Notification::Changed(changed)) = stream.next().await else { panic!("no change") };
        seen.extend(changed.iter().map(|change| (changed.id, change.kv.mod_revision)));
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter((2..).take(WATCHERS).map(|revision| (revision, revision))));
    let visited = harness.hub.metrics().visited.get() as usize;
    assert!(visited <= 6 * WATCHERS, "{visited}");
}
