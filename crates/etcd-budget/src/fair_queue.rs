//! Self-clocked fair queueing: tenants get equal shares, and so do the clients of a tenant.

use std::collections::{BTreeMap, HashMap};

use tokio::sync::oneshot;

use crate::client::{Client, Tenant};

/// A place in the queue: the virtual finish time, and a sequence number.
pub(crate) type Ticket = (u128, u64);

/// The clients of one pool.
#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    /// The bytes that each client holds or waits for. Invariant: no entry is zero or empty.
    demands: HashMap<Tenant, HashMap<Client, usize>>,
    waiting: BTreeMap<Ticket, (Client, usize, oneshot::Sender<()>)>,
    virtual_time: u128,
    sequence: u64,
}

impl FairQueue {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn demand(&self, client: &Client) -> usize {
        let clients = self.demands.get(&client.tenant());
        clients.and_then(|clients| clients.get(client)).copied().unwrap_or(0)
    }

    /// The bytes that each client holds.
    pub(crate) fn held(&self) -> Vec<(Client, usize)> {
        let mut held: HashMap<_, _> =
            self.demands.values().flatten().map(|(it, bytes)| (it.clone(), *bytes)).collect();
        for (client, bytes) in self.awaited() {
            held.entry(client).and_modify(|held| *held -= bytes);
        }
        held.into_iter().collect()
    }

    pub(crate) fn awaited(&self) -> impl Iterator<Item = (Client, usize)> {
        self.waiting.values().map(|(client, bytes, _)| (client.clone(), *bytes))
    }

    /// Records that a reservation of a client has changed its size.
    pub(crate) fn change_demand(&mut self, client: &Client, from: usize, to: usize) {
        let clients = self.demands.entry(client.tenant()).or_default();
        let demand = clients.entry(client.clone()).or_default();
        *demand = *demand - from + to;
        if *demand == 0 {
            clients.remove(client);
        }
        if clients.is_empty() {
            self.demands.remove(&client.tenant());
        }
    }

    /// Queues a demand. The receiver completes when it is granted.
    pub(crate) fn push(
        &mut self,
        client: &Client,
        bytes: usize,
    ) -> (Ticket, oneshot::Receiver<()>) {
        self.change_demand(client, 0, bytes);
        let clients = self.demands.get(&client.tenant()).map_or(1, HashMap::len);
        self.sequence += 1;
        let finish = self.virtual_time + self.demand(client) as u128 * clients as u128;
        let (grant, granted) = oneshot::channel();
        self.waiting.insert((finish, self.sequence), (client.clone(), bytes, grant));
        ((finish, self.sequence), granted)
    }

    /// Leaves the queue. Returns false if the demand was granted already.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> bool {
        self.waiting.remove(&ticket).is_some()
    }

    /// Grants the first demand if it fits, and returns its bytes.
    pub(crate) fn grant(&mut self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        let first = self.waiting.first_entry().filter(|first| fits(first.get().1))?;
        let ((finish, _), (_, bytes, grant)) = first.remove_entry();
        self.virtual_time = finish;
        // A waiter that is being dropped finds its ticket gone, and releases the bytes.
        let _ = grant.send(());
        Some(bytes)
    }
}
