//! Tests of the counts, and of the bounds of their tables.

use std::net::{Ipv4Addr, SocketAddr};

use super::closed::MAX_ROWS;
use super::open::MAX_USERS;
use super::row::Source;
use super::*;

fn connect(ledger: &Ledger, host: u32) -> Usage {
    let remote = Remote::Tcp(SocketAddr::from((Ipv4Addr::from(host), 1)));
    ledger.open(remote, None)
}

fn total(ledger: &Ledger, user: &str) -> Counts {
    let mut total = Counts::default();
    ledger.rows().iter().filter(|row| row.user == user).for_each(|row| total += row.counts);
    total
}

#[test]
fn the_users_of_a_connection_are_counted_apart_also_after_it_has_closed() {
    let ledger = Ledger::default();
    let usage = connect(&ledger, 1);
    let call = |user, bytes| {
        usage.count_received(bytes);
        let slot = usage.count_call(user);
        usage.count_sent(10 * bytes);
        Some(slot)
    };
    call(None, 1);
    let (shop, mail) = (call(Some("shop"), 2), call(Some("mail"), 4));
    call(None, 8);
    usage.count_lease(mail);
    let watcher = usage.count_watcher(shop);
    drop(usage.count_watcher(shop));
    drop(usage);
    let counts = |requests, bytes| Counts {
        connections: 1,
        requests,
        received_bytes: bytes,
        sent_bytes: 10 * bytes,
        ..Counts::default()
    };
    assert_eq!(total(&ledger, "shop"), Counts { watchers: 1, ..counts(2, 3) });
    drop(watcher);
    assert!(ledger.rows().iter().all(|row| matches!(row.source, Source::Closed(_))));
    assert_eq!(total(&ledger, "shop"), counts(2, 3));
    assert_eq!(total(&ledger, "mail"), Counts { granted_leases: 1, ..counts(1, 4) });
    assert_eq!(total(&ledger, ""), counts(1, 8));
}

#[test]
fn the_tables_are_bounded_and_lose_no_call() {
    let ledger = Ledger::default();
    let (proxy, hosts) = (connect(&ledger, 0), 5 * MAX_ROWS as u32);
    for host in 1..=hosts {
        connect(&ledger, host).count_call(Some("loop"));
        connect(&ledger, host).count_call(Some(&format!("{host}{}", "é".repeat(200))));
        proxy.count_call(Some(&host.to_string()));
    }
    let rows = ledger.rows();
    assert!(rows.len() <= 2 * MAX_ROWS + MAX_USERS + 2, "{}", rows.len());
    assert!(rows.iter().all(|row| row.user.len() <= 256));
    assert_eq!(rows.iter().map(|row| row.counts.requests).sum::<u64>(), 3 * u64::from(hosts));
    assert_eq!(total(&ledger, "loop").connections, u64::from(hosts));
    let last = Source::Closed(Some(Ipv4Addr::from(hosts).into()));
    assert!(rows.iter().any(|row| row.source == last), "the newest rows stay");
}
