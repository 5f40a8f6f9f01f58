//! The extensions of a certificate (RFC 5280, 4.2).

use std::collections::BTreeSet;

use crate::Error;
use crate::der::{DerReader, INTEGER, OCTET_STRING, OID, SEQUENCE, constructed, ensure, primitive};
use crate::name_constraints::NameConstraints;
use crate::names::{self, Name, URI};

/// The extensions that verification uses. Object identifiers are kept as their DER contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extensions {
    pub(crate) is_ca: bool,
    pub(crate) max_path_length: Option<u64>,
    /// Whether there are key usages, and `keyCertSign` is not among them.
    pub(crate) forbids_signing: bool,
    pub(crate) extended_key_usages: Vec<Vec<u8>>,
    pub(crate) names: Option<Vec<Name>>,
    pub(crate) name_constraints: Option<NameConstraints>,
    pub(crate) subject_key_id: Vec<u8>,
    pub(crate) authority_key_id: Vec<u8>,
    pub(crate) policies: BTreeSet<Vec<u8>>,
    /// Pairs of the issuer's policy and the subject's.
    pub(crate) policy_mappings: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) require_explicit_policy: Option<u64>,
    pub(crate) inhibit_policy_mapping: Option<u64>,
    pub(crate) inhibit_any_policy: Option<u64>,
    pub(crate) has_unhandled_critical: bool,
}

struct Extension<'d> {
    oid: &'d [u8],
    is_critical: bool,
    value: DerReader<'d>,
}

type Parser = fn(&mut Extensions, Extension<'_>) -> Option<()>;

/// The known extensions: the object identifier, the name in errors, and the parser.
const KNOWN: &[(&[u8], &str, Parser)] = &[
    (b"\x55\x1d\x0e", "subject key identifier", subject_key_id),
    (b"\x55\x1d\x0f", "key usage", key_usage),
    (b"\x55\x1d\x11", "subject alternative names", alternative_names),
    (b"\x55\x1d\x13", "basic constraints", basic_constraints),
    (b"\x55\x1d\x1e", "name constraints", name_constraints),
    (b"\x55\x1d\x1f", "CRL distribution points", distribution_points),
    (b"\x55\x1d\x20", "certificate policies", policies),
    (b"\x55\x1d\x21", "policy mappings", policy_mappings),
    (b"\x55\x1d\x23", "authority key identifier", authority_key_id),
    (b"\x55\x1d\x24", "policy constraints", policy_constraints),
    (b"\x55\x1d\x25", "extended key usages", extended_key_usages),
    (b"\x55\x1d\x36", "inhibit any policy", inhibit_any_policy),
    (b"\x2b\x06\x01\x05\x05\x07\x01\x01", "authority info access", authority_info),
];

impl Extensions {
    /// Parses the field `extensions` of a `TBSCertificate`, if it is next.
    pub(crate) fn parse(fields: DerReader<'_>) -> Result<Extensions, Error> {
        let (mut all, mut seen) = (Extensions::default(), BTreeSet::new());
        for extension in split(fields).ok_or(Error::Malformed("extensions"))? {
            if !seen.insert(extension.oid) {
                return Err(Error::Malformed("extensions: duplicate extension"));
            }
            match KNOWN.iter().find(|(oid, ..)| *oid == extension.oid) {
                Some((_, name, parse)) => {
                    parse(&mut all, extension).ok_or(Error::Malformed(name))?
                }
                None => all.has_unhandled_critical |= extension.is_critical,
            }
        }
        Ok(all)
    }
}

fn split(mut fields: DerReader<'_>) -> Option<Vec<Extension<'_>>> {
    if !fields.next_is(constructed(3)) {
        return Some(Vec::new());
    }
    fields.read(constructed(3))?.read(SEQUENCE)?.list(|list| {
        let mut fields = list.read(SEQUENCE)?;
        let (oid, is_critical) = (fields.oid()?, fields.flag()?);
        Some(Extension { oid, is_critical, value: fields.read(OCTET_STRING)? })
    })
}

/// The items of a `SEQUENCE OF SEQUENCE`.
fn sequences(mut value: DerReader<'_>) -> Option<Vec<DerReader<'_>>> {
    value.read(SEQUENCE)?.list(|list| list.read(SEQUENCE))
}

fn subject_key_id(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    all.subject_key_id = extension.value.read(OCTET_STRING)?.0.to_vec();
    ensure(!extension.is_critical)
}

fn authority_key_id(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    all.authority_key_id = extension.value.read(SEQUENCE)?.optional(primitive(0))?.0.to_vec();
    ensure(!extension.is_critical)
}

fn key_usage(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    const USAGES: usize = 9;
    const KEY_CERT_SIGN: usize = 5;
    let (_, bytes) = extension.value.bits()?;
    let is_set =
        |bit: usize| bytes.get(bit / 8).is_some_and(|byte| byte & (0x80 >> (bit % 8)) != 0);
    all.forbids_signing = (0..USAGES).any(is_set) && !is_set(KEY_CERT_SIGN);
    Some(())
}

fn extended_key_usages(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    let usages = extension.value.read(SEQUENCE)?;
    all.extended_key_usages = usages.list(|list| Some(list.oid()?.to_vec()))?;
    Some(())
}

fn basic_constraints(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    let mut fields = extension.value.read(SEQUENCE)?;
    all.is_ca = fields.flag()?;
    if fields.next_is(INTEGER) {
        all.max_path_length = Some(fields.integer(INTEGER)?.try_into().ok()?);
    }
    Some(())
}

fn alternative_names(all: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    let names = all.names.insert(names::parse(extension.value)?);
    all.has_unhandled_critical |= extension.is_critical && names.is_empty();
    Some(())
}

fn name_constraints(all: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    let constraints = all.name_constraints.insert(NameConstraints::parse(extension.value)?);
    all.has_unhandled_critical |= extension.is_critical && !constraints.are_supported();
    Some(())
}

fn policies(all: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    for mut policy in sequences(extension.value)? {
        ensure(all.policies.insert(policy.big_oid()?.to_vec()))?;
    }
    Some(())
}

fn policy_mappings(all: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    for mut pair in sequences(extension.value)? {
        all.policy_mappings.push((pair.read(OID)?.0.to_vec(), pair.read(OID)?.0.to_vec()));
    }
    Some(())
}

/// A negative number counts as absent, as in Go.
fn policy_constraints(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    let mut fields = extension.value.read(SEQUENCE)?;
    if fields.next_is(primitive(0)) {
        all.require_explicit_policy = fields.integer(primitive(0))?.try_into().ok();
    }
    if fields.next_is(primitive(1)) {
        all.inhibit_policy_mapping = fields.integer(primitive(1))?.try_into().ok();
    }
    Some(())
}

fn inhibit_any_policy(all: &mut Extensions, mut extension: Extension<'_>) -> Option<()> {
    all.inhibit_any_policy = extension.value.integer(INTEGER)?.try_into().ok();
    Some(())
}

/// Checks only the syntax: no list is fetched.
fn distribution_points(_: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    for mut point in sequences(extension.value)? {
        if point.next_is(constructed(0)) {
            let mut names = point.read(constructed(0))?.read(constructed(0))?;
            while names.next_is(URI) {
                names.any()?;
            }
        }
    }
    Some(())
}

/// Checks only the syntax: no issuer is fetched.
fn authority_info(_: &mut Extensions, extension: Extension<'_>) -> Option<()> {
    for mut access in sequences(extension.value)? {
        access.oid()?;
        access.optional(URI)?;
    }
    ensure(!extension.is_critical)
}
