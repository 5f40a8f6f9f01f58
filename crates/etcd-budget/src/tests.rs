//! Tests of the budget, on a paused clock.

use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use tokio::time::{Instant, advance, timeout};

use crate::limit_log::LimitLog;
use crate::reservation::MAX_WAITING;
use crate::{Budget, Client, Cost, Error, Options, OverRate, Pool, Rate, RateLimits, Reservation};

const POOL: Pool = Pool::Lists;
const ALL: usize = Pool::MIN_BYTES;
const DAY: Duration = Duration::from_secs(24 * 3600);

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

/// A budget of 256 MiB, of which 160 are free and 32 the reserve.
fn roomy() -> Budget {
    let (budget, stall_timeout) = (Budget::default(), Duration::from_secs(100));
    budget.configure(Options { memory_bytes: 256 << 20, stall_timeout, ..Options::UNLIMITED });
    budget.update(64 << 20);
    budget
}

#[test]
fn bulk_work_takes_half_of_what_is_left_and_clients_all_of_it() {
    let budget = roomy();
    let mib = || [Pool::Lists, Pool::History, Pool::Streams].map(|it| budget.capacity(it) >> 20);
    assert_eq!(mib(), [80, 80, 160]);
    let _lists = budget.charge(Pool::Lists, 80 << 20);
    assert_eq!(mib(), [80, 40, 80]);
    budget.update(250 << 20);
    assert_eq!(mib(), [8, 8, 8]);
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_there_is_room() {
    let ((budget, held), client) = (full().await, client("a", 1));
    let mut waiting = Box::pin(budget.reserve(POOL, &client, 1));
    assert!(timeout(DAY, &mut waiting).await.is_err());
    drop(held);
    assert_eq!(waiting.await.map(|memory| memory.bytes()), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn without_memory_a_long_queue_refuses_slowly_and_only_those_in_it() {
    let (budget, _held) = full().await;
    let flood = async { (0..MAX_WAITING).map(|_| queue(&budget, client("flood", 1))).collect() };
    let _flood: Vec<_> = tokio::task::unconstrained(flood).await;
    let start = Instant::now();
    assert_eq!(budget.reserve(POOL, &client("flood", 1), 1).await.err(), Some(Error::Exhausted));
    assert!((500..=1002).contains(&start.elapsed().as_millis()));
    assert!(timeout(DAY, budget.reserve(POOL, &client("other", 1), 1)).await.is_err());
}

#[test]
fn unread_requests_never_fill_the_window_of_their_connection() {
    let budget = roomy();
    let unread = |port| budget.count_unread(&client("a", port), budget.stream_window_bytes());
    let _all: Vec<_> = (0..1000).map_while(|_| unread(1)).collect();
    assert_eq!(budget.used(Pool::UnreadRequests), budget.connection_window_bytes() / 8 * 7);
    assert!(unread(2).is_some());
}

#[tokio::test(start_paused = true)]
async fn only_stalled_holders_of_what_others_wait_for_make_way_and_the_largest_first() {
    let budget = roomy();
    let seconds = async |port| {
        let start = Instant::now();
        let ended = timeout(DAY, budget.must_make_way(&client("", port))).await;
        ended.ok().map(|()| start.elapsed().as_secs())
    };
    let hold = |pool, port, mib: usize| {
        let mut memory = budget.reservation(pool, client("a", port));
        memory.resize(mib << 20);
        memory
    };
    let _held = [hold(POOL, 1, 79), hold(POOL, 2, 1), hold(Pool::History, 3, 1)];
    assert_eq!(seconds(1).await, None, "nobody waits");
    let _waiting = queue(&budget, client("a", 4));
    let all = [seconds(1).await, seconds(2).await, seconds(3).await, seconds(4).await];
    assert_eq!(all, [Some(5), Some(100), None, None]);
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
            budget.throttle(&client(user, port), b"k", || true).await.expect("only a delay");
            budget.charge_rates(&client(user, port), b"k", 1000);
        }
        assert_eq!(start.elapsed().as_secs(), seconds);
    }
    budget.charge_rates(&client("a", 1), b"p/1", 1000);
    assert!(is_refused(&budget, &client("b", 1)).await);
}

/// Whether the rate of the prefix `p/` refuses a list.
async fn is_refused(budget: &Budget, client: &Client) -> bool {
    let Err(OverRate { prefix, limit, .. }) = budget.throttle(client, b"p/", || true).await else {
        return false;
    };
    assert_eq!((prefix.as_deref(), limit), (Some("p/"), ("bytes-per-second", 100)));
    true
}

/// A budget that allows the prefix `p/` 100 bytes a second, and lists root without a limit.
fn with_limited_prefix() -> Budget {
    let budget = Budget::default();
    budget.set_rates(RateLimits {
        users: [("root".to_owned(), Rate::default())].into(),
        prefixes: [("p/".to_owned(), Rate { requests: 0, bytes: 100 })].into(),
        ..RateLimits::default()
    });
    budget
}

#[tokio::test(start_paused = true)]
async fn a_user_who_is_listed_without_a_limit_neither_pays_nor_waits_for_a_prefix() {
    let budget = with_limited_prefix();
    let [root, unlisted] = [client("root", 1), client("a", 2)];
    budget.charge_rates(&root, b"p/", 1000);
    assert!(!is_refused(&budget, &unlisted).await);
    budget.charge_rates(&unlisted, b"p/", 1000);
    assert!(!is_refused(&budget, &root).await);
    assert!(is_refused(&budget, &unlisted).await);
}

#[tokio::test(start_paused = true)]
async fn small_requests_pass_the_debt_of_a_large_response_at_no_more_than_the_rate() {
    let budget = with_limited_prefix();
    let tenant = client("a", 1);
    budget.charge_large_response(&tenant, b"p/", 100_000);
    let start = Instant::now();
    for _ in 0..105 {
        budget.throttle(&tenant, b"p/k", || false).await.expect("only a delay");
        budget.charge_rates(&tenant, b"p/k", 10);
    }
    assert_eq!(start.elapsed().as_secs(), 9);
    assert!(is_refused(&budget, &tenant).await);
}

#[tokio::test(start_paused = true)]
async fn only_the_reader_waits_for_a_large_response_and_learns_for_how_long() {
    let budget = with_limited_prefix();
    budget.charge_large_response(&client("reader", 1), b"p/", 100_000);
    let start = Instant::now();
    let unasked = || unreachable!("a client without a debt is not measured");
    budget.throttle(&client("owner", 1), b"p/", unasked).await.expect("no debt");
    assert_eq!(start.elapsed(), Duration::ZERO);
    let refusal = budget.throttle(&client("reader", 2), b"p/", || true).await.expect_err("a debt");
    assert_eq!((start.elapsed() + refusal.retry_after).as_secs(), 999);
}

#[tokio::test(start_paused = true)]
async fn booked_bytes_count_until_the_used_ones_replace_them() {
    let budget = with_limited_prefix();
    let tenant = client("a", 1);
    let book = || budget.book_rates(&tenant, b"p/", 1000);
    let unused = book().await.expect("an empty bucket");
    advance(DAY).await;
    budget.update(0);
    assert!(budget.is_throttling() && book().await.is_err());
    drop(unused);
    book().await.expect("an empty bucket").set_used(500);
    assert!(is_refused(&budget, &tenant).await);
    advance(Duration::from_secs(2)).await;
    assert!(!is_refused(&budget, &tenant).await);
}

#[tokio::test(start_paused = true)]
async fn a_booking_under_replaced_limits_releases_no_later_one() {
    let budget = Budget::default();
    let tenant = client("a", 1);
    let earlier = budget.book_rates(&tenant, b"p/", 1000).await.expect("no limit");
    let prefixes = [("p/".to_owned(), Rate { requests: 0, bytes: 100 })].into();
    budget.set_rates(RateLimits { prefixes, ..RateLimits::default() });
    let _later = budget.book_rates(&tenant, b"p/", 1000).await.expect("an empty bucket");
    drop(earlier);
    assert!(is_refused(&budget, &tenant).await);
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
