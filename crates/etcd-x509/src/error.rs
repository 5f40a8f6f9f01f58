//! Why a certificate is refused.

/// A refusal, with one variant for each TLS alert that it causes. The text is Go's, which operators
/// search for, followed by the certificate at fault in parentheses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This part of the certificate cannot be parsed.
    #[error("x509: malformed {0}")]
    Malformed(&'static str),
    /// No chain leads to a trusted certificate.
    #[error("x509: certificate signed by unknown authority (UnknownIssuer: {0})")]
    UnknownAuthority(String),
    /// A certificate of the chain is outside its validity period.
    #[error("x509: certificate has expired or is not yet valid: {0}")]
    Expired(String),
    /// The certificate or its chain breaks another rule.
    #[error("x509: {0}")]
    Invalid(String),
}
