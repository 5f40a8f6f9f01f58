//! Describes TLS failures in the words of Go's library, which operators search for.

use std::cell::Cell;
use std::io;

use rustls::{AlertDescription, CertificateError};

use crate::error::{self, EOF};

/// The maximum number of characters in a reason, which quotes names that the other side chose.
const MAX_REASON: usize = 1024;

tokio::task_local! {
    /// Why the verifier refused the certificate in the current handshake. rustls derives the alert
    /// from the verifier's error, and the errors that cause Go's alerts cannot carry a text.
    static REFUSAL: Cell<Option<String>>;
}

/// Runs a handshake. The error is the reason why it failed.
pub(crate) async fn explained<T>(
    handshake: impl Future<Output = io::Result<T>>,
) -> Result<T, String> {
    let explain = |error| REFUSAL.with(Cell::take).unwrap_or_else(|| reason(&error));
    REFUSAL.scope(Cell::new(None), async { handshake.await.map_err(explain) }).await
}

/// Runs a verifier outside a handshake. The error is the reason for its refusal.
pub(crate) fn explain(verify: impl FnOnce() -> Result<(), rustls::Error>) -> Result<(), String> {
    let reason =
        |error: rustls::Error| REFUSAL.with(Cell::take).unwrap_or_else(|| error.to_string());
    REFUSAL.sync_scope(Cell::new(None), || verify().map_err(reason))
}

/// The error with which a verifier ends the handshake. [`explained`] then returns `reason`.
pub(crate) fn refuse(alert: CertificateError, reason: &str) -> rustls::Error {
    let reason = reason.chars().filter(|c| !c.is_control()).take(MAX_REASON).collect();
    // This fails outside `explained`, as when another program uses `AnyServer` in its own
    // handshakes.
    let _ = REFUSAL.try_with(|refusal| refusal.set(Some(reason)));
    alert.into()
}

/// Why a handshake or a read failed.
pub(crate) fn reason(error: &io::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidMessage, NoCertificatesPresented, PeerIncompatible};
    use rustls::PeerIncompatible::{
        NoCipherSuitesInCommon, SupportedVersionsExtensionRequired, Tls12NotOffered,
        Tls12NotOfferedOrEnabled,
    };
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return EOF.to_owned();
    }
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(AlertReceived(alert)) => {
            format!("remote error: tls: {} ({error})", alert_text(*alert))
        }
        Some(NoCertificatesPresented) => "tls: client didn't provide a certificate".to_owned(),
        Some(InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
            "tls: first record does not look like a TLS handshake".to_owned()
        }
        Some(PeerIncompatible(NoCipherSuitesInCommon)) => {
            "tls: no cipher suite supported by both client and server".to_owned()
        }
        Some(PeerIncompatible(
            Tls12NotOffered | Tls12NotOfferedOrEnabled | SupportedVersionsExtensionRequired,
        )) => "tls: client offered only unsupported versions".to_owned(),
        Some(_) => error::with_sources(error),
        None => error::reason(error),
    }
}

fn alert_text(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::DecodeError => "error decoding message",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::IllegalParameter => "illegal parameter",
        AlertDescription::InsufficientSecurity => "insufficient security level",
        AlertDescription::InternalError => "internal error",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::UnexpectedMessage => "unexpected message",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        _ => "alert",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reason_is_one_line_of_bounded_length() {
        let refused = explained::<()>(async {
            Err(io::Error::other(refuse(CertificateError::UnknownIssuer, &"a\n".repeat(5000))))
        });
        assert_eq!(refused.await, Err("a".repeat(MAX_REASON)));
    }
}
