//! A parsed certificate (RFC 5280, 4.1).

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::Error::{self, Malformed};
use crate::der::{DerReader, INTEGER, SEQUENCE, SET, constructed, primitive};
use crate::extensions::Extensions;
use crate::names::Name;
use crate::signature::{Algorithm, PublicKey};

const COMMON_NAME: &[u8] = b"\x55\x04\x03";

/// A well-formed certificate. Nothing in it is verified.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub(crate) der: Vec<u8>,
    pub(crate) issuer: DistinguishedName,
    pub(crate) subject: DistinguishedName,
    /// In seconds since 1970.
    pub(crate) validity: RangeInclusive<i64>,
    pub(crate) key: PublicKey,
    pub(crate) extensions: Extensions,
    version: i64,
    serial_number: Vec<u8>,
    key_info: Vec<u8>,
    algorithm: Algorithm,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DistinguishedName {
    der: Vec<u8>,
    common_name: Option<String>,
}

/// The three fields of a certificate.
struct Signed<'d> {
    body: &'d [u8],
    algorithm: DerReader<'d>,
    signature: &'d [u8],
}

impl Certificate {
    /// Parses one certificate in DER.
    ///
    /// # Errors
    /// [`Error::Malformed`] names the part that cannot be parsed.
    pub fn parse(der: &[u8]) -> Result<Certificate, Error> {
        let signed = Signed::parse(der).ok_or(Malformed("certificate"))?;
        let mut fields =
            DerReader(signed.body).read(SEQUENCE).ok_or(Malformed("tbs certificate"))?;
        let version = version(&mut fields).ok_or(Malformed("version"))?;
        let serial_number = fields.big_integer(INTEGER).ok_or(Malformed("serial number"))?;
        if serial_number[0] >= 0x80 {
            return Err(Malformed("certificate: negative serial number"));
        }
        let algorithm = fields.read(SEQUENCE).filter(|inner| *inner == signed.algorithm);
        let algorithm = algorithm.and_then(Algorithm::parse);
        let algorithm = algorithm.ok_or(Malformed("signature algorithm identifier"))?;
        let issuer = DistinguishedName::parse(&mut fields).ok_or(Malformed("issuer"))?;
        let validity = fields.read(SEQUENCE).and_then(|mut ends| Some(ends.time()?..=ends.time()?));
        let validity = validity.ok_or(Malformed("validity"))?;
        let subject = DistinguishedName::parse(&mut fields).ok_or(Malformed("subject"))?;
        let key_info = fields.element().ok_or(Malformed("public key"))?.to_vec();
        let key = PublicKey::parse(&key_info).ok_or(Malformed("or unsupported public key"))?;
        if version > 1 {
            fields.optional(primitive(1)).ok_or(Malformed("issuerUniqueID"))?;
            fields.optional(primitive(2)).ok_or(Malformed("subjectUniqueID"))?;
        }
        Ok(Certificate {
            der: der.to_vec(),
            issuer,
            subject,
            validity,
            key,
            extensions: if version == 3 {
                Extensions::parse(fields)?
            } else {
                Extensions::default()
            },
            version,
            serial_number: serial_number.to_vec(),
            key_info,
            algorithm,
        })
    }

    /// The subject's distinguished name in DER.
    pub fn subject(&self) -> &[u8] {
        &self.subject.der
    }

    /// The issuer's common name.
    pub fn issuer_common_name(&self) -> Option<&str> {
        self.issuer.common_name.as_deref()
    }

    /// The start of its validity, in seconds since the Unix epoch.
    pub fn not_before(&self) -> i64 {
        *self.validity.start()
    }

    /// The end of its validity, in seconds since the Unix epoch.
    pub fn not_after(&self) -> i64 {
        *self.validity.end()
    }

    /// The subject's common name; the last one, if it has several.
    pub fn common_name(&self) -> Option<&str> {
        self.subject.common_name.as_deref()
    }

    /// The serial number, big-endian. It may have a leading zero.
    pub fn serial_number(&self) -> &[u8] {
        &self.serial_number
    }

    /// The `SubjectPublicKeyInfo` in DER.
    pub fn public_key(&self) -> &[u8] {
        &self.key_info
    }

    /// The DNS names among the subject alternative names.
    pub fn dns_names(&self) -> impl Iterator<Item = &str> {
        self.names().iter().filter_map(|name| match name {
            Name::Dns(name) => Some(name.as_str()),
            _ => None,
        })
    }

    /// The IP addresses among the subject alternative names, with IPv4-mapped ones as IPv4.
    pub fn ip_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.names().iter().filter_map(|name| match name {
            Name::Ip(address) => Some(address.to_canonical()),
            _ => None,
        })
    }

    pub(crate) fn names(&self) -> &[Name] {
        self.extensions.names.as_deref().unwrap_or_default()
    }

    /// Checks that `issuer` may sign certificates, and has signed this one.
    pub(crate) fn check_signed_by(&self, issuer: &Certificate) -> Result<(), String> {
        if (issuer.version == 3 && !issuer.extensions.is_ca) || issuer.extensions.forbids_signing {
            return Err("parent certificate cannot sign this kind of certificate".to_owned());
        }
        let signed = Signed::parse(&self.der).expect("these bytes were parsed before");
        issuer.key.verify(self.algorithm, signed.body, signed.signature)
    }
}

impl Signed<'_> {
    fn parse(der: &[u8]) -> Option<Signed<'_>> {
        let mut input = DerReader(der);
        let mut fields = input.read(SEQUENCE)?;
        let (body, algorithm) = (fields.element()?, fields.read(SEQUENCE)?);
        let (unused, bytes) = fields.bits()?;
        // A signature with unused bits is well-formed, but never valid.
        let signature = if unused == 0 { bytes } else { &[] };
        input.0.is_empty().then_some(Signed { body, algorithm, signature })
    }
}

impl DistinguishedName {
    fn parse(fields: &mut DerReader<'_>) -> Option<DistinguishedName> {
        let der = fields.element()?;
        let mut common_name = None;
        for set in DerReader(der).read(SEQUENCE)?.list(|sets| sets.read(SET))? {
            for mut attribute in set.list(|set| set.read(SEQUENCE))? {
                if let (COMMON_NAME, value) = (attribute.oid()?, attribute.string()?) {
                    common_name = Some(value);
                }
            }
        }
        Some(DistinguishedName { der: der.to_vec(), common_name })
    }
}

impl fmt::Display for DistinguishedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CN={}", self.common_name.as_deref().unwrap_or("<none>"))
    }
}

/// The version, from 1 to 3.
fn version(fields: &mut DerReader<'_>) -> Option<i64> {
    if !fields.next_is(constructed(0)) {
        return Some(1);
    }
    let encoded = fields.read(constructed(0))?.integer(INTEGER)?;
    (0..3).contains(&encoded).then(|| encoded + 1)
}
