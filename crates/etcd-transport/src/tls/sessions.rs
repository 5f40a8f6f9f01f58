//! Lets clients resume TLS sessions, as long as a full handshake would accept their certificates.
//!
//! The check comes before the resumption, so a client that fails it gets a full handshake, in which it can present a
//! new certificate. Were it refused afterwards, it would offer the same session again and again.
//!
//! A ticket is only the random id of a session that the listener keeps. So tickets and session IDs pass the same check,
//! and there is no ticket key to protect or rotate.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::crypto::SecureRandom;
use rustls::pki_types::UnixTime;
use rustls::server::{ProducesTickets, StoresServerSessions};

use crate::tls::certificate::Chain;
use crate::tls::client_check::ClientCheck;

/// The most bytes of a listener's sessions: over a thousand with client certificates.
const MAX_BYTES: usize = 4 << 20;
/// What the tables need for a session, beside its contents.
const OVERHEAD_BYTES: usize = 256;
/// After this time a client proves again that it has its key, however often it has resumed.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// A ticket is as long as a session ID.
const TICKET_BYTES: usize = 32;

/// The sessions of one configuration. When it is full, the oldest make way.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<Table>);

#[derive(Default)]
struct Table {
    by_id: HashMap<Vec<u8>, Arc<Session>>,
    /// The ids with the bytes of their sessions, the oldest first.
    ages: VecDeque<(Vec<u8>, usize)>,
    bytes: usize,
}

struct Session {
    /// What rustls needs to resume it, with its secret.
    state: Vec<u8>,
    chain: Option<Chain>,
    /// When the full handshake took place, in Unix time.
    proved: u64,
}

impl Sessions {
    fn insert(&self, id: Vec<u8>, session: Session) {
        let chain = session.chain.iter().flat_map(|chain| &*chain.0).map(|der| der.len());
        let bytes = OVERHEAD_BYTES + session.state.len() + chain.sum::<usize>();
        let mut table = self.0.lock();
        table.by_id.insert(id.clone(), Arc::new(session));
        table.ages.push_back((id, bytes));
        table.bytes += bytes;
        while table.bytes > MAX_BYTES
            && let Some((oldest, bytes)) = table.ages.pop_front()
        {
            table.by_id.remove(&oldest);
            table.bytes -= bytes;
        }
    }
}

/// The sessions as one handshake sees them.
pub(crate) struct HandshakeSessions {
    sessions: Arc<Sessions>,
    check: ClientCheck,
    now: UnixTime,
    random: &'static dyn SecureRandom,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// When the session that the client has offered was proved.
    offered: Option<u64>,
    /// The id and the state of the new session. A ticket replaces the session ID of the same handshake, as clients prefer it.
    issued: Option<(Vec<u8>, Vec<u8>)>,
}

impl HandshakeSessions {
    pub(super) fn new(
        sessions: Arc<Sessions>,
        check: ClientCheck,
        now: UnixTime,
        random: &'static dyn SecureRandom,
    ) -> Self {
        HandshakeSessions { sessions, check, now, random, progress: Mutex::default() }
    }

    /// Keeps the new session of a client that has passed all checks.
    pub(crate) fn keep(&self, chain: Option<Chain>, is_resumed: bool) {
        let Progress { offered, issued } = std::mem::take(&mut *self.progress.lock());
        let proved = offered.filter(|_| is_resumed).unwrap_or(self.now.as_secs());
        if let Some((id, state)) = issued {
            self.sessions.insert(id, Session { state, chain, proved });
        }
    }
}

impl StoresServerSessions for HandshakeSessions {
    fn put(&self, id: Vec<u8>, state: Vec<u8>) -> bool {
        self.progress.lock().issued = Some((id, state));
        true
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        let session = self.sessions.0.lock().by_id.get(id).cloned()?;
        // A client may list hundreds of sessions, and each check verifies signatures.
        match &mut self.progress.lock().offered {
            Some(_) => return None,
            first => *first = Some(session.proved),
        }
        let is_valid = self.now.as_secs().abs_diff(session.proved) < LIFETIME.as_secs()
            && session.chain.iter().all(|chain| self.check.check_at(chain, self.now).is_ok());
        is_valid.then(|| session.state.clone())
    }

    /// The session stays, as clients offer one for several connections. Only early data would need a single use.
    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.get(id)
    }

    fn can_cache(&self) -> bool {
        true
    }
}

impl ProducesTickets for HandshakeSessions {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        LIFETIME.as_secs() as u32
    }

    fn encrypt(&self, state: &[u8]) -> Option<Vec<u8>> {
        let mut ticket = vec![0; TICKET_BYTES];
        self.random.fill(&mut ticket).ok()?;
        self.put(ticket.clone(), state.to_vec()).then_some(ticket)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.get(ticket)
    }
}

impl fmt::Debug for HandshakeSessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandshakeSessions").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use etcd_test_certificates::{Authority, Flaw};

    use super::*;
    use crate::Tls;
    use crate::tls::pem;

    /// The start of 2020, when a certificate with [`Flaw::Expired`] ends.
    const EXPIRY: u64 = 1_577_836_800;

    fn at(sessions: &Arc<Sessions>, check: &ClientCheck, seconds: u64) -> HandshakeSessions {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let random = rustls::crypto::aws_lc_rs::default_provider().secure_random;
        HandshakeSessions::new(sessions.clone(), check.clone(), now, random)
    }

    #[tokio::test]
    async fn a_session_ends_with_its_ca_and_a_day_after_its_full_handshake() {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::flawed(directory.path(), "ca", Flaw::Expired);
        let own = authority.issue("own", &[]);
        let text = std::fs::read(&own.certificate).expect("read");
        let chain = Some(Chain(pem::certificates(&text).collect()));
        let (cert_file, key_file) = (Some(own.certificate), Some(own.key));
        let tls =
            Tls { cert_file, key_file, trusted_ca_file: Some(authority.file()), ..Tls::default() };
        let check = tls.server().expect("good files").client_check().await;
        let day = LIFETIME.as_secs();
        for (start, end) in [(EXPIRY - 100, EXPIRY + 1), (EXPIRY - 9 * day, EXPIRY - 8 * day)] {
            let sessions = Arc::default();
            let full = at(&sessions, &check, start);
            full.put(vec![1], vec![7]);
            assert_eq!(at(&sessions, &check, start).take(&[1]), None, "it is not accepted yet");
            full.keep(chain.clone(), false);
            let resumed = at(&sessions, &check, end - 1);
            assert_eq!(resumed.take(&[1]), Some(vec![7]));
            let ticket = resumed.encrypt(&[8]).expect("a ticket");
            assert_eq!(at(&sessions, &check, start).decrypt(&ticket), None, "nor is its ticket");
            resumed.keep(chain.clone(), true);
            assert_eq!(at(&sessions, &check, end - 1).take(&[1]), Some(vec![7]));
            assert_eq!(at(&sessions, &check, end).take(&[1]), None);
            assert_eq!(at(&sessions, &check, end - 1).decrypt(&ticket), Some(vec![8]));
            assert_eq!(at(&sessions, &check, end).decrypt(&ticket), None);
        }
    }

    #[test]
    fn the_oldest_sessions_make_way() {
        let sessions = Sessions::default();
        for id in 0..100 {
            sessions.insert(
                vec![id],
                Session { state: vec![0; MAX_BYTES / 10], chain: None, proved: 0 },
            );
        }
        let table = sessions.0.lock();
        assert!(table.by_id.len() == 9 && table.by_id.contains_key(&vec![99]));
    }
}
