//! Tests of the budget, on a paused clock.

use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use tokio::time::{Instant, advance};

use crate::limit_log::LimitLog;
use crate::reservation::{MAX_WAIT, MAX_WAITING};
use crate::{Budget, Client, Cost, Error, Options, Pool, Rate, RateLimits, Reservation};

const POOL: Pool = Pool::Lists;
const ALL: usize = Pool::MIN_BYTES;

fn client(user: &str, port: u16) -> Client {
    Client { address: Some(([127, 0, 0, 1], port).into()), user: user.to_owned() }
}

/// A budget whose pool is held by one reservation.
async fn full() -> (Budget, Reservation) {
    let budget = Budget::default();
    let stall_timeout = Duration::from_secs(100);
    budget.configure(Options { memory_bytes: 0, stall_timeout, ..Options::UNLIMITED });
    let held = budget.reserve(POOL, &client("holder", 1), ALL).await.expect("an empty pool");
    (budget, held)
}

fn queue(budget: &Budget, client: Client) -> Pin<Box<dyn Future<Output = Reservation>>> {
    let mut waiting = Box::pin(budget.reservation(POOL, client).wait_for(ALL));
    assert!((&mut waiting).now_or_never().is_none());
    waiting
}

/// After how many clients of a flood a client that comes last is served.
async fn served_after(flood: impl Fn(u16) -> Client, last: Client) -> usize {
    let (budget, held) = full().await;
    let mut waiting: Vec<_> = (0..50).map(|port| queue(&budget, flood(port))).collect();
    let mut last = queue(&budget, last);
    drop(held);
    while (&mut last).now_or_never().is_none() {
        (_, _, waiting) = select_all(waiting).await;
    }
    50 - waiting.len()
}

#[tokio::test]
async fn neither_many_connections_nor_many_requests_delay_others() {
    assert_eq!(served_after(|port| client("flood", port), client("other", 99)).await, 1);
    assert_eq!(served_after(|_| client("same", 1), client("same", 2)).await, 2);
}

#[tokio::test]
async fn dropped_waiters_leave_nothing_behind() {
    let (budget, held) = full().await;
    let (granted, waiting) = (queue(&budget, client("a", 1)), queue(&budget, client("b", 1)));
    drop(held);
    assert_eq!((budget.used(POOL), budget.waiting(POOL)), (ALL, 1));
    drop((waiting, granted));
    assert_eq!((budget.used(POOL), budget.waiting(POOL), budget.holders(POOL, 9)), (0, 0, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_slowly_and_keeps_places_for_others() {
    let (budget, _held) = full().await;
    let flood =
        async { (0..MAX_WAITING / 2).map(|_| queue(&budget, client("flood", 1))).collect() };
    let _flood: Vec<_> = tokio::task::unconstrained(flood).await;
    for (user, wait) in [("flood", Duration::ZERO), ("other", MAX_WAIT)] {
        let start = Instant::now();
        assert_eq!(budget.reserve(POOL, &client(user, 1), 1).await.err(), Some(Error::Exhausted));
        assert!((500..=1002).contains(&(start.elapsed() - wait).as_millis()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_connections_of_one_user_do_not_take_all_places() {
    let (budget, _held) = full().await;
    let clients: Vec<_> = (0..MAX_WAITING as u16).map(|port| client("flood", port)).collect();
    let mut flood: Vec<_> =
        clients.iter().map(|it| Box::pin(budget.reserve(POOL, it, 1))).collect();
    flood
        .iter_mut()
        .for_each(|it| assert!(tokio::task::unconstrained(it).now_or_never().is_none()));
    let (before, other) = (budget.waiting(POOL), client("other", 1));
    let mut other = Box::pin(budget.reserve(POOL, &other, 1));
    assert!((&mut other).now_or_never().is_none());
    assert_eq!(budget.waiting(POOL), before + 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_clients_get_less_time_while_others_wait() {
    let (budget, _held) = full().await;
    let start = Instant::now();
    budget.clone().stall_timeout().await;
    assert_eq!(start.elapsed().as_secs(), 100);
    let _waiting = queue(&budget, client("a", 1));
    budget.stall_timeout().await;
    assert_eq!(start.elapsed().as_secs(), 105);
}

#[tokio::test(start_paused = true)]
async fn stalled_clients_get_less_time_while_a_snapshot_waits_for_a_thread() {
    let (budget, _held) = full().await;
    let reserve = || budget.reservation(Pool::Snapshots, client("a", 1)).wait_for(ALL);
    let (_running, mut waiting) = (reserve().await, Box::pin(reserve()));
    assert!((&mut waiting).now_or_never().is_none());
    let start = Instant::now();
    budget.clone().stall_timeout().await;
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn rates_hold_for_their_user_and_prefix_alone() {
    let budget = Budget::default();
    budget.set_rates(RateLimits {
        users: [("slow".to_owned(), Rate { requests: 10, bytes: 0 })].into(),
        prefixes: [("p/".to_owned(), Rate { requests: 0, bytes: 100 })].into(),
        ..RateLimits::default()
    });
    for (user, seconds) in [("slow", 9), ("other", 0)] {
        let start = Instant::now();
        for port in 0..105 {
            budget.throttle(&client(user, port), b"k").await.expect("only a delay");
            budget.charge_rates(&client(user, port), b"k", 1000);
        }
        assert_eq!(start.elapsed().as_secs(), seconds);
    }
    budget.charge_rates(&client("a", 1), b"p/1", 1000);
    assert_eq!(budget.throttle(&client("b", 1), b"p/2").await, Err(Error::RateLimited));
}

#[tokio::test(start_paused = true)]
async fn requests_are_throttled_only_while_a_bucket_overflows() {
    let (budget, client) = (Budget::default(), client("a", 1));
    let default = Rate { requests: 100_000, bytes: 0 };
    budget.set_rates(RateLimits { default, ..RateLimits::default() });
    assert!(!budget.has_low_rate());
    budget.charge_cost(&client, b"k", Cost { requests: 100_000, bytes: 0 });
    assert!(!budget.is_throttling(), "that is the burst");
    budget.charge_cost(&client, b"k", Cost { requests: 200_000, bytes: 0 });
    for expected in [true, true, false] {
        assert_eq!(budget.is_throttling(), expected);
        advance(Duration::from_secs(1)).await;
        budget.update(0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_is_logged_once_a_minute_for_each_user() {
    let mut log = LimitLog::default();
    let mut count = |user, port| log.count("rate", &client(user, port));
    assert_eq!([count("a", 1), count("a", 2), count("b", 1)], [true, false, true]);
    advance(Duration::from_secs(60)).await;
    assert!(count("a", 1));
}

#[tokio::test(start_paused = true)]
async fn an_expensive_request_outlasts_many_cheap_ones_for_five_minutes() {
    let budget = Budget::default();
    let (usage, large) = (budget.usage(), Cost { requests: 1, bytes: 1 << 30 });
    usage.record(&client("a", 1), "Range", b"/registry/pods/x/y", large);
    for key in 0..1000_u32 {
        usage.record(&client("b", 1), "Put", &key.to_be_bytes(), Cost { requests: 1, bytes: 9 });
    }
    assert_eq!(usage.top(1)["prefixes"], [("/registry/pods/".to_owned(), large)]);
    assert_eq!(usage.top(1)["users"], [("a".to_owned(), large)]);
    advance(Duration::from_secs(300)).await;
    assert_eq!(usage.top(1)["users"], []);
}

#[tokio::test]
async fn a_large_waiter_does_not_need_an_empty_pool() {
    let (budget, mut held) = full().await;
    let _waiting = [queue(&budget, client("a", 1)), queue(&budget, client("b", 1))];
    held.resize(ALL / 4 + 1);
    assert_eq!(budget.waiting(POOL), 2);
    held.resize(ALL / 4);
    assert_eq!(budget.waiting(POOL), 1);
}
