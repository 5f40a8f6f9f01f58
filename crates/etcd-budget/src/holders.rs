//! Who holds the memory of a pool.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Weak;

use crate::{Client, Pool};

/// The owner of some [`Charge`](crate::Charge)s. A charge does not record its client, so the budget
/// asks the owner.
pub trait Holder: Send + Sync {
    /// The client that the charges belong to.
    fn client(&self) -> &Client;

    /// The bytes that it has charged to a pool.
    fn bytes(&self, pool: Pool) -> usize;
}

/// Weak references to all holders. Dropped holders are removed whenever the vector is full.
#[derive(Debug, Default)]
pub(crate) struct Holders(Vec<Weak<dyn Holder>>);

impl Holders {
    pub(crate) fn add(&mut self, holder: Weak<dyn Holder>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|holder| holder.strong_count() > 0);
            self.0.shrink_to(2 * self.0.len());
            self.0.reserve(self.0.len());
        }
        self.0.push(holder);
    }

    pub(crate) fn all(&self) -> Vec<Weak<dyn Holder>> {
        self.0.clone()
    }
}

/// Adds up the bytes of each key, and returns the largest sums in descending order.
pub(crate) fn largest<K: Eq + Hash>(
    bytes: impl IntoIterator<Item = (K, usize)>,
    rows: usize,
) -> Vec<(K, usize)> {
    let mut sums = HashMap::new();
    for (key, bytes) in bytes {
        *sums.entry(key).or_default() += bytes;
    }
    let mut sums: Vec<_> = sums.into_iter().filter(|(_, bytes)| *bytes > 0).collect();
    sums.sort_by_key(|(_, bytes)| Reverse(*bytes));
    sums.truncate(rows);
    sums
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Budget;

    struct Connection(Client, usize);

    impl Holder for Connection {
        fn client(&self) -> &Client {
            &self.0
        }

        fn bytes(&self, pool: Pool) -> usize {
            if pool == Pool::Streams { self.1 } else { 0 }
        }
    }

    fn client(host: u8, port: u16) -> Client {
        Client::at(Some(([10, 0, 0, host], port).into()))
    }

    #[test]
    fn charges_and_reservations_add_up_by_connection_and_by_host() {
        let budget = Budget::default();
        let [_first, _second, _third, dropped] = [(1, 1, 30), (1, 2, 20), (2, 1, 5), (3, 1, 99)]
            .map(|(host, port, bytes)| {
                let connection = Arc::new(Connection(client(host, port), bytes));
                budget.add_holder(&connection);
                connection
            });
        drop(dropped);
        let mut reservation = budget.reservation(Pool::Streams, client(2, 1));
        reservation.resize(35);
        assert_eq!(budget.holders(Pool::Streams, 2), [(client(2, 1), 40), (client(1, 1), 30)]);
        let hosts = [("10.0.0.1".to_owned(), 50), ("10.0.0.2".to_owned(), 40)];
        assert_eq!(budget.tenants(Pool::Streams, 9), hosts);
        assert_eq!(budget.holders(Pool::Lists, 9), []);
    }

    #[test]
    fn dropped_holders_are_forgotten() {
        let mut holders = Holders::default();
        for port in 0..1000 {
            holders.add(Arc::<Connection>::downgrade(&Arc::new(Connection(client(1, port), 0))));
        }
        assert!(holders.0.len() < 10);
    }
}
