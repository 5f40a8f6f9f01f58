//! Searches for a valid chain from a certificate to a trusted one.

use std::collections::BTreeSet;

use chrono::{DateTime, SecondsFormat};

use crate::signature::KeyKind;
use crate::{Certificate, Error, policies};

/// The maximum number of issuers that one search tries, as in Go. It also bounds the recursion.
const MAX_CANDIDATES: usize = 100;
/// The maximum number of comparisons between names and name constraints in one chain.
const MAX_COMPARISONS: usize = 1_000_000;

const ANY_USAGE: &[u8] = b"\x55\x1d\x25\x00";
const SERVER_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x01";
const CLIENT_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x02";

/// The side of a TLS connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The side that dials.
    Client,
    /// The side that listens.
    Server,
}

/// Checks that `leaf` is in `trusted`, or chains to one of them through `intermediates`, which may
/// be in any order. `now` is in seconds since 1970.
///
/// # Errors
/// No chain is valid. The error is that of the attempt that came furthest.
pub fn verify_chain(
    leaf: &Certificate,
    intermediates: &[Certificate],
    trusted: &[Certificate],
    role: Role,
    now: i64,
) -> Result<(), Error> {
    check_certificate("certificate", leaf, now)?;
    if leaf.key.kind == KeyKind::Unsupported {
        return Err(invalid("certificate contains an unsupported public key", leaf));
    }
    if trusted.iter().any(|certificate| certificate.der == leaf.der) {
        return check_chain(&[leaf], role);
    }
    let mut search = Search { intermediates, trusted, role, now, candidates: 0 };
    search.complete(&[leaf]).map_err(|(_, error)| error)
}

/// A depth-first search.
struct Search<'c> {
    intermediates: &'c [Certificate],
    trusted: &'c [Certificate],
    role: Role,
    now: i64,
    /// How many issuers were tried.
    candidates: usize,
}

/// The check at which an attempt failed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Lookup,
    Signature,
    Issuer,
    Chain,
}

/// Where an issuer comes from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Trusted,
    Presented,
}

impl<'c> Search<'c> {
    /// Tries each issuer of the last certificate of a chain.
    fn complete(&mut self, chain: &[&'c Certificate]) -> Result<(), (Stage, Error)> {
        let child = chain[chain.len() - 1];
        let trusted = self.trusted.iter().map(|issuer| (Source::Trusted, issuer));
        let presented = self.intermediates.iter().map(|issuer| (Source::Presented, issuer));
        let mut issuers: Vec<_> =
            trusted.chain(presented).filter(|(_, issuer)| issuer.subject == child.issuer).collect();
        let mut seen = BTreeSet::new();
        issuers.retain(|&(source, issuer)| seen.insert((source, &issuer.der)));
        let key_id = &child.extensions.authority_key_id;
        issuers
            .sort_by_key(|(source, issuer)| (*source, issuer.extensions.subject_key_id != *key_id));

        let unknown = format!("{} is issued by {}", child.subject, child.issuer);
        let mut furthest = (Stage::Lookup, Error::UnknownAuthority(unknown));
        for (source, issuer) in issuers {
            self.candidates += 1;
            if self.candidates > MAX_CANDIDATES {
                let reason =
                    "signature check attempts limit reached while verifying certificate chain";
                return Err((Stage::Issuer, invalid(reason, chain[0])));
            }
            if chain.iter().any(|link| is_same_entity(link, issuer)) {
                continue;
            }
            match self.try_issuer(chain, issuer, source) {
                Ok(()) => return Ok(()),
                Err(failure) if failure.0 >= furthest.0 => furthest = failure,
                Err(_) => {}
            }
        }
        Err(furthest)
    }

    fn try_issuer(
        &mut self,
        chain: &[&'c Certificate],
        issuer: &'c Certificate,
        source: Source,
    ) -> Result<(), (Stage, Error)> {
        let below = chain.len() - 1;
        chain[below].check_signed_by(issuer).map_err(|reason| {
            let reason = format!("candidate authority {}: {reason}", issuer.subject);
            (Stage::Signature, Error::UnknownAuthority(reason))
        })?;
        check_certificate("authority", issuer, self.now).map_err(|error| (Stage::Issuer, error))?;
        let refuse = |reason| Err((Stage::Issuer, invalid(reason, issuer)));
        if source == Source::Presented && !issuer.extensions.is_ca {
            return refuse("certificate is not authorized to sign other certificates");
        }
        if issuer.extensions.max_path_length.is_some_and(|max| below as u64 > max) {
            return refuse("too many intermediates for path length constraint");
        }
        let chain = [chain, &[issuer]].concat();
        match source {
            Source::Trusted => {
                check_chain(&chain, self.role).map_err(|error| (Stage::Chain, error))
            }
            Source::Presented => self.complete(&chain),
        }
    }
}

/// Whether a chain with both certificates has a loop.
fn is_same_entity(a: &Certificate, b: &Certificate) -> bool {
    a.subject == b.subject
        && a.public_key() == b.public_key()
        && a.extensions.names == b.extensions.names
}

/// The checks that need no other certificate. `what` names the certificate in the error.
fn check_certificate(what: &str, certificate: &Certificate, now: i64) -> Result<(), Error> {
    if certificate.extensions.has_unhandled_critical {
        return Err(invalid("unhandled critical extension", certificate));
    }
    let (relation, limit) = match certificate.validity.clone().into_inner() {
        (start, _) if now < start => ("before", start),
        (_, end) if now > end => ("after", end),
        _ => return Ok(()),
    };
    let [now, limit] = [now, limit].map(|seconds| {
        let time = DateTime::from_timestamp(seconds, 0).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::Secs, true)
    });
    let subject = &certificate.subject;
    Err(Error::Expired(format!("current time {now} is {relation} {limit} ({what} {subject})")))
}

/// The checks of a whole chain, from the leaf to the trusted certificate.
fn check_chain(chain: &[&Certificate], role: Role) -> Result<(), Error> {
    if !policies::are_valid(chain) {
        return Err(invalid("no valid chains built: invalid policies", chain[0]));
    }
    let (needed, name) = match role {
        Role::Client => (CLIENT_AUTH, "clientAuth"),
        Role::Server => (SERVER_AUTH, "serverAuth"),
    };
    for Certificate { extensions, subject, .. } in chain {
        let usages = &extensions.extended_key_usages;
        if !usages.is_empty() && !usages.iter().any(|usage| usage == needed || usage == ANY_USAGE) {
            return Err(Error::Invalid(format!(
                "certificate specifies an incompatible key usage ({subject} lacks {name})"
            )));
        }
    }
    check_name_constraints(chain)
}

fn check_name_constraints(chain: &[&Certificate]) -> Result<(), Error> {
    const REFUSAL: &str =
        "a root or intermediate certificate is not authorized to sign for this name";
    let mut comparisons = 0;
    for (at, authority) in chain.iter().enumerate() {
        let Some(constraints) = &authority.extensions.name_constraints else { continue };
        for name in chain[..at].iter().flat_map(|below| below.names()) {
            comparisons += constraints.count();
            if comparisons > MAX_COMPARISONS {
                return Err(invalid("too many names and name constraints", authority));
            }
            let checked = constraints.check(name);
            checked.map_err(|reason| invalid(&format!("{REFUSAL}: {reason}"), authority))?;
        }
    }
    Ok(())
}

fn invalid(reason: &str, certificate: &Certificate) -> Error {
    Error::Invalid(format!("{reason} ({})", certificate.subject))
}
