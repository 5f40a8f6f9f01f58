//! The sums of closed connections, in tables of a fixed size.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::row::{ClientRow, Counts, OTHER_USERS, Source};
use crate::tls::certificate::CertificateSummary;

/// The most rows of each table. A row has under 1 KiB, since its names are cut.
pub(super) const MAX_ROWS: usize = 1024;

/// A host, a user and a certificate.
type Key = (Option<IpAddr>, String, Option<Arc<CertificateSummary>>);

#[derive(Debug, Default)]
pub(super) struct ClosedConnections {
    /// Each sum has the value that `additions` had when it last grew.
    recent: HashMap<Key, (u64, Counts)>,
    additions: u64,
    /// By user, the sums that have made way. So the total of a user does not shrink.
    earlier: HashMap<String, Counts>,
}

impl ClosedConnections {
    /// Adds the last row of an open connection.
    pub(super) fn add(&mut self, row: ClientRow) {
        let Source::Open(remote) = row.source else { return };
        self.additions += 1;
        let sum = self.recent.entry((remote.ip(), row.user, row.certificate)).or_default();
        sum.0 = self.additions;
        sum.1 += row.counts;
        if self.recent.len() > MAX_ROWS {
            self.merge_older_half();
        }
    }

    fn merge_older_half(&mut self) {
        let mut ages = Vec::from_iter(self.recent.values().map(|(addition, _)| *addition));
        let median = *ages.select_nth_unstable(MAX_ROWS / 2).1;
        for ((_, user, _), (_, counts)) in self.recent.extract_if(|_, sum| sum.0 < median) {
            let has_room = self.earlier.len() < MAX_ROWS || self.earlier.contains_key(&user);
            let user = if has_room { user } else { OTHER_USERS.to_owned() };
            *self.earlier.entry(user).or_default() += counts;
        }
    }

    pub(super) fn rows(&self) -> Vec<ClientRow> {
        let row = |source, user: &String, certificate, counts| ClientRow {
            source,
            user: user.clone(),
            certificate,
            chain: None,
            counts,
        };
        let recent = self.recent.iter().map(|((host, user, certificate), (_, counts))| {
            row(Source::Closed(*host), user, certificate.clone(), *counts)
        });
        let earlier = self.earlier.iter().map(|(user, it)| row(Source::Earlier, user, None, *it));
        recent.chain(earlier).collect()
    }
}
