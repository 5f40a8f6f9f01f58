//! The counters of the users on one open connection.

use std::sync::Arc;

use super::row::{ClientRow, Counts, OTHER_USERS, Source};
use crate::tls::certificate::{CertificateSummary, Chain, shortened};
use crate::{Remote, TlsInfo};

/// The most users of a connection that have a row of their own. Only a proxy has many.
pub(super) const MAX_USERS: usize = 128;

/// Stands for a user on one connection.
#[derive(Clone, Copy, Debug)]
pub struct UserSlot(usize);

#[derive(Debug)]
pub(super) struct OpenConnection {
    remote: Remote,
    certificate: Option<Arc<CertificateSummary>>,
    chain: Option<Chain>,
    /// It is never empty, and only grows.
    users: Vec<(String, Counts)>,
    /// The user of the latest call.
    latest: UserSlot,
    /// The bytes that have arrived since that call began. A request arrives before its user is known.
    unclaimed_bytes: u64,
}

impl OpenConnection {
    pub(super) fn new(remote: Remote, tls: Option<&TlsInfo>) -> OpenConnection {
        let certificate = tls.and_then(|tls| tls.summary.clone());
        let name = certificate.as_ref().map(|it| it.common_name.clone()).unwrap_or_default();
        OpenConnection {
            remote,
            certificate,
            chain: tls.and_then(|tls| tls.chain.clone()),
            users: vec![(name, Counts::default())],
            latest: UserSlot(0),
            unclaimed_bytes: 0,
        }
    }

    pub(super) fn count_call(&mut self, user: Option<&str>) -> UserSlot {
        self.latest = self.slot(user);
        let bytes = std::mem::take(&mut self.unclaimed_bytes);
        let counts = self.counts(self.latest);
        counts.requests += 1;
        counts.received_bytes += bytes;
        self.latest
    }

    pub(super) fn count_received(&mut self, bytes: u64) {
        self.unclaimed_bytes += bytes;
    }

    pub(super) fn count_sent(&mut self, bytes: u64) {
        self.counts(self.latest).sent_bytes += bytes;
    }

    pub(super) fn counts(&mut self, slot: UserSlot) -> &mut Counts {
        &mut self.users[slot.0].1
    }

    /// Finds or adds a user; `None` is the name in the certificate.
    pub(super) fn slot(&mut self, user: Option<&str>) -> UserSlot {
        let named = || self.certificate.as_ref().map_or("", |it| &it.common_name);
        let user = user.map_or_else(named, shortened);
        if let Some(known) = self.users.iter().position(|(name, _)| name == user) {
            return UserSlot(known);
        }
        match &mut self.users[..] {
            // The login of a connection's first user counts for that user.
            [(name, counts)] if name.is_empty() || counts.requests == 0 => user.clone_into(name),
            users if users.len() < MAX_USERS => self.users.push((user.into(), Counts::default())),
            users if users.len() == MAX_USERS => {
                self.users.push((OTHER_USERS.into(), Counts::default()));
            }
            _ => {}
        }
        UserSlot(self.users.len() - 1)
    }

    pub(super) fn rows(&self) -> Vec<ClientRow> {
        let row = |(user, counts): &(String, Counts)| ClientRow {
            source: Source::Open(self.remote),
            user: user.clone(),
            certificate: self.certificate.clone(),
            chain: self.chain.clone(),
            counts: Counts { connections: 1, ..*counts },
        };
        let mut rows = Vec::from_iter(self.users.iter().map(row));
        rows[self.latest.0].counts.received_bytes += self.unclaimed_bytes;
        rows
    }
}
