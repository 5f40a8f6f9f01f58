//! Checks the certificates of a client again, after its handshake.

use std::sync::Arc;

use rustls::pki_types::UnixTime;

use crate::tls::certificate::Chain;
use crate::tls::revocation::LoadedList;
use crate::tls::verify::Verifier;

/// What a listener demands of certificates, by its files at one moment.
#[derive(Clone)]
pub struct ClientCheck {
    pub(super) verifier: Option<Arc<Verifier>>,
    pub(super) revoked: Option<Arc<LoadedList>>,
}

impl ClientCheck {
    /// Why a handshake with these certificates would fail now, if it would. It verifies signatures, and so takes a
    /// moment.
    pub fn refusal(&self, chain: &Chain) -> Option<String> {
        self.check_at(chain, UnixTime::now()).err()
    }

    /// Whether this listener demands certificates, and accepts each one that one CA of `other` issues.
    pub fn covers(&self, other: &ClientCheck) -> bool {
        self.verifier.as_ref().zip(other.verifier.as_ref()).is_some_and(|(own, it)| own.covers(it))
    }

    pub(super) fn check_at(&self, chain: &Chain, now: UnixTime) -> Result<(), String> {
        self.verifier.as_ref().map_or(Ok(()), |verifier| verifier.verify_again(chain, now))?;
        self.revoked.as_ref().map_or(Ok(()), |list| list.check(chain))
    }
}
