//! Decides which stalled clients must make way.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::holders::{Share, largest};
use crate::{Budget, Client, Pool};

/// Those who hold most get the timeout divided by this.
const SHORT_TIMEOUT_DIVISOR: u32 = 20;
/// The holders are listed at most once in this time, since thousands may stall at once.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

impl Budget {
    /// Completes when a connection that makes no progress from now on must make way: others lack memory that it
    /// holds, and it has had its time. While memory is plentiful it never does.
    pub async fn must_make_way(&self, client: &Client) {
        self.time_out(|shares| shares.get(&client.address).copied()).await;
    }

    pub(crate) async fn time_out(
        &self,
        share_of: impl Fn(&HashMap<Option<SocketAddr>, Share>) -> Option<Share>,
    ) {
        let timeout = self.options().stall_timeout;
        if timeout.is_zero() {
            return std::future::pending().await;
        }
        let started = Instant::now();
        loop {
            sleep(timeout / SHORT_TIMEOUT_DIVISOR).await;
            let (mut scarce, now) = (self.scarce_holdings(), Instant::now());
            if scarce.valid_until.is_none_or(|until| now >= until) {
                (scarce.shares, scarce.valid_until) = (self.shares(), Some(now + LIST_INTERVAL));
            }
            match share_of(&scarce.shares) {
                Some(Share::AtLeastAverage) => return,
                Some(Share::BelowAverage) if now - started >= timeout => return,
                _ => {}
            }
        }
    }

    /// The greatest share of each connection in the pools that others lack.
    fn shares(&self) -> HashMap<Option<SocketAddr>, Share> {
        let mut shares = HashMap::new();
        for pool in Pool::ALL.iter().filter(|pool| self.is_scarce(**pool)) {
            let held = self.holdings(*pool).into_iter().map(|(it, bytes)| (it.address, bytes));
            let held = largest(held, usize::MAX);
            let average = held.iter().map(|(_, bytes)| bytes).sum::<usize>() / held.len().max(1);
            for (address, bytes) in held {
                let share =
                    if bytes < average { Share::BelowAverage } else { Share::AtLeastAverage };
                let greatest = shares.entry(address).or_insert(share);
                *greatest = share.max(*greatest);
            }
        }
        shares
    }

    fn is_scarce(&self, pool: Pool) -> bool {
        match pool {
            // All connections have the same size, and the others do not wait for a client.
            Pool::Connections | Pool::Peers | Pool::Proposals | Pool::Hashes => false,
            _ => self.waiting(pool) > 0 || self.is_exhausted() && self.is_full(pool),
        }
    }
}
