//! Counts what each client does, by connection and user.

pub(crate) mod row;
mod closed;
mod open;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use self::closed::ClosedConnections;
use self::open::OpenConnection;
pub use self::open::UserSlot;
use self::row::{ClientRow, Counts};
use crate::{Remote, TlsInfo};

/// The clients of one or more listeners. It is cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Ledger(Arc<Mutex<Books>>);

#[derive(Debug, Default)]
struct Books {
    next_id: u64,
    open: HashMap<u64, Arc<Mutex<OpenConnection>>>,
    closed: ClosedConnections,
}

impl Ledger {
    /// Adds a connection. It counts as closed once the last clone of its [`Usage`] is dropped.
    pub(crate) fn open(&self, remote: Remote, tls: Option<&TlsInfo>) -> Usage {
        let open = Arc::new(Mutex::new(OpenConnection::new(remote, tls)));
        let mut books = self.0.lock();
        let id = books.next_id;
        books.next_id += 1;
        books.open.insert(id, Arc::clone(&open));
        Usage(Arc::new(Entry { ledger: self.clone(), id, open }))
    }

    /// A row for each user on each open connection, and the sums of the closed ones.
    pub fn rows(&self) -> Vec<ClientRow> {
        // A connection that closes from now on is only among the open ones.
        let (open, mut rows) = {
            let books = self.0.lock();
            (Vec::from_iter(books.open.values().cloned()), books.closed.rows())
        };
        for connection in open {
            rows.extend(connection.lock().rows());
        }
        rows
    }
}

/// The counters of one connection. Its task is nearly alone in using them, so their lock costs little.
#[derive(Clone, Debug)]
pub struct Usage(Arc<Entry>);

#[derive(Debug)]
struct Entry {
    ledger: Ledger,
    id: u64,
    open: Arc<Mutex<OpenConnection>>,
}

impl Usage {
    /// Counts a call of the user that a token has proved. Without one, it counts for the name in the certificate.
    pub fn count_call(&self, user: Option<&str>) -> UserSlot {
        self.0.open.lock().count_call(user)
    }

    /// Counts a lease that was granted to a user; `None` as in [`Usage::count_call`].
    pub fn count_lease(&self, user: Option<UserSlot>) {
        self.change(user, |counts| counts.granted_leases += 1);
    }

    /// Counts a watcher until the result is dropped.
    pub fn count_watcher(&self, user: Option<UserSlot>) -> CountedWatcher {
        CountedWatcher(self.clone(), self.change(user, |counts| counts.watchers += 1))
    }

    pub(crate) fn count_received(&self, bytes: usize) {
        self.0.open.lock().count_received(bytes as u64);
    }

    pub(crate) fn count_sent(&self, bytes: usize) {
        self.0.open.lock().count_sent(bytes as u64);
    }

    fn change(&self, user: Option<UserSlot>, change: impl FnOnce(&mut Counts)) -> UserSlot {
        let mut open = self.0.open.lock();
        let slot = user.unwrap_or_else(|| open.slot(None));
        change(open.counts(slot));
        slot
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let rows = self.open.lock().rows();
        let mut books = self.ledger.0.lock();
        books.open.remove(&self.id);
        rows.into_iter().for_each(|row| books.closed.add(row));
    }
}

/// A watcher that counts for its user.
#[derive(Debug)]
pub struct CountedWatcher(Usage, UserSlot);

impl Drop for CountedWatcher {
    fn drop(&mut self) {
        self.0.change(Some(self.1), |counts| counts.watchers -= 1);
    }
}
