//! Public keys, and the signatures that they make on certificates.

use aws_lc_rs::signature::{self as lc, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm};

use crate::der::{DerReader, INTEGER, SEQUENCE, constructed, ensure};

/// The prefix of the object identifiers for RSA (RFC 8017).
const PKCS1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
/// The prefix of those for ECDSA (RFC 5480).
const X9_62: &[u8] = b"\x2a\x86\x48\xce\x3d";
/// The prefix of those for SHA-2 (RFC 5754).
const SHA2: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02";
const ED25519: &[u8] = b"\x2b\x65\x70";
const P224: &[u8] = b"\x2b\x81\x04\x00\x21";
const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
const P521: &[u8] = b"\x2b\x81\x04\x00\x23";
const NULL: &[u8] = b"\x05\x00";

#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    pub(crate) kind: KeyKind,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
    Unsupported,
}

/// A signature algorithm, with the size of its SHA-2 digest in bits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Algorithm {
    Pkcs1(u16),
    Pss(u16),
    Ecdsa(u16),
    Ed25519,
    /// Holds Go's name of the algorithm.
    Insecure(&'static str),
    Unsupported,
}

impl PublicKey {
    /// Parses a `SubjectPublicKeyInfo`.
    pub(crate) fn parse(der: &[u8]) -> Option<PublicKey> {
        let mut info = DerReader(der).read(SEQUENCE)?;
        let (oid, parameters) = identifier(info.read(SEQUENCE)?)?;
        let (0, bytes) = info.bits()? else { return None };
        let kind = if oid.strip_prefix(PKCS1) == Some(&[1]) {
            let mut key = DerReader(bytes).read(SEQUENCE)?;
            let is_positive = !matches!(key.big_integer(INTEGER)?, [0] | [0x80..=0xff, ..]);
            ensure(parameters == NULL && is_positive && key.integer(INTEGER)? > 0)?;
            KeyKind::Rsa
        } else if oid.strip_prefix(X9_62) == Some(&[2, 1]) {
            curve(DerReader(parameters).oid()?, bytes)?
        } else if oid == ED25519 {
            ensure(parameters.is_empty() && bytes.len() == 32)?;
            KeyKind::Ed25519
        } else {
            KeyKind::Unsupported
        };
        Some(PublicKey { kind, bytes: bytes.to_vec() })
    }

    /// Checks a signature by this key. The error is the reason.
    pub(crate) fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), String> {
        use Algorithm::{Ecdsa, Pkcs1, Pss};
        let verifier: &'static dyn VerificationAlgorithm = match (self.kind, algorithm) {
            (KeyKind::Rsa, Pkcs1(256)) => &lc::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
            (KeyKind::Rsa, Pkcs1(384)) => &lc::RSA_PKCS1_2048_8192_SHA384,
            (KeyKind::Rsa, Pkcs1(512)) => &lc::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
            (KeyKind::Rsa, Pss(256)) => &lc::RSA_PSS_2048_8192_SHA256,
            (KeyKind::Rsa, Pss(384)) => &lc::RSA_PSS_2048_8192_SHA384,
            (KeyKind::Rsa, Pss(512)) => &lc::RSA_PSS_2048_8192_SHA512,
            (KeyKind::P256, Ecdsa(256)) => &lc::ECDSA_P256_SHA256_ASN1,
            (KeyKind::P256, Ecdsa(384)) => &lc::ECDSA_P256_SHA384_ASN1,
            (KeyKind::P256, Ecdsa(512)) => &lc::ECDSA_P256_SHA512_ASN1,
            (KeyKind::P384, Ecdsa(256)) => &lc::ECDSA_P384_SHA256_ASN1,
            (KeyKind::P384, Ecdsa(384)) => &lc::ECDSA_P384_SHA384_ASN1,
            (KeyKind::P384, Ecdsa(512)) => &lc::ECDSA_P384_SHA512_ASN1,
            (KeyKind::P521, Ecdsa(256)) => &lc::ECDSA_P521_SHA256_ASN1,
            (KeyKind::P521, Ecdsa(384)) => &lc::ECDSA_P521_SHA384_ASN1,
            (KeyKind::P521, Ecdsa(512)) => &lc::ECDSA_P521_SHA512_ASN1,
            (KeyKind::Ed25519, Algorithm::Ed25519) => &lc::ED25519,
            (_, Algorithm::Insecure(name)) => {
                return Err(format!("cannot verify signature: insecure algorithm {name}"));
            }
            _ => return Err("cannot verify signature: algorithm unimplemented".to_owned()),
        };
        let verified = UnparsedPublicKey::new(verifier, &self.bytes).verify(message, signature);
        verified.map_err(|_| "signature verification failure".to_owned())
    }
}

impl Algorithm {
    /// Parses the contents of an `AlgorithmIdentifier`.
    pub(crate) fn parse(contents: DerReader<'_>) -> Option<Algorithm> {
        let (oid, parameters) = identifier(contents)?;
        Some(match (oid.strip_prefix(PKCS1), oid.strip_prefix(X9_62)) {
            (Some([4]), _) => Algorithm::Insecure("MD5-RSA"),
            (Some([5]), _) => Algorithm::Insecure("SHA1-RSA"),
            (Some([10]), _) => {
                pss_digest(parameters).map_or(Algorithm::Unsupported, Algorithm::Pss)
            }
            (Some([11]), _) => Algorithm::Pkcs1(256),
            (Some([12]), _) => Algorithm::Pkcs1(384),
            (Some([13]), _) => Algorithm::Pkcs1(512),
            (_, Some([4, 1])) => Algorithm::Insecure("ECDSA-SHA1"),
            (_, Some([4, 3, 2])) => Algorithm::Ecdsa(256),
            (_, Some([4, 3, 3])) => Algorithm::Ecdsa(384),
            (_, Some([4, 3, 4])) => Algorithm::Ecdsa(512),
            _ if oid == ED25519 && parameters.is_empty() => Algorithm::Ed25519,
            _ => Algorithm::Unsupported,
        })
    }
}

/// The object identifier and the parameters in an `AlgorithmIdentifier`.
fn identifier(mut contents: DerReader<'_>) -> Option<(&[u8], &[u8])> {
    Some((contents.oid()?, if contents.0.is_empty() { &[] } else { contents.element()? }))
}

/// The kind of an ECDSA key, whose point must be uncompressed and on the curve.
fn curve(oid: &[u8], point: &[u8]) -> Option<KeyKind> {
    let (kind, verifier) = match oid {
        P224 => return Some(KeyKind::Unsupported),
        P256 => (KeyKind::P256, &lc::ECDSA_P256_SHA256_ASN1),
        P384 => (KeyKind::P384, &lc::ECDSA_P384_SHA384_ASN1),
        P521 => (KeyKind::P521, &lc::ECDSA_P521_SHA512_ASN1),
        _ => return None,
    };
    (point.starts_with(&[4]) && ParsedPublicKey::new(verifier, point).is_ok()).then_some(kind)
}

/// The digest in `RSASSA-PSS-params`. MGF1 must use it too, and the salt must have its size.
fn pss_digest(parameters: &[u8]) -> Option<u16> {
    let mut fields = DerReader(parameters).read(SEQUENCE)?;
    let bits = digest(fields.read(constructed(0))?)?;
    let (mask, mask_digest) = identifier(fields.read(constructed(1))?.read(SEQUENCE)?)?;
    ensure(mask.strip_prefix(PKCS1)? == [8] && digest(DerReader(mask_digest))? == bits)?;
    ensure(fields.read(constructed(2))?.integer(INTEGER)? == i64::from(bits / 8))?;
    ensure(fields.0.is_empty() || fields.read(constructed(3))?.integer(INTEGER)? == 1)?;
    Some(bits)
}

fn digest(mut reader: DerReader<'_>) -> Option<u16> {
    let (oid, [] | NULL) = identifier(reader.read(SEQUENCE)?)? else { return None };
    match oid.strip_prefix(SHA2)? {
        [1] => Some(256),
        [2] => Some(384),
        [3] => Some(512),
        _ => None,
    }
}
