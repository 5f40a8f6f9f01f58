//! When the certificates of a listener or a dialer expire.

use std::collections::BTreeMap;

use etcd_x509::Certificate;

use crate::tls::files::FileContents;
use crate::tls::pem;

/// Times in seconds since the Unix epoch; `None` if there is no such file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expiry {
    /// When the first certificate of the presented chain expires.
    pub certificate: Option<i64>,
    /// When the first trusted CA expires. A CA is ignored if the file has a successor with the same
    /// name.
    pub authority: Option<i64>,
}

impl Expiry {
    pub(crate) fn of(contents: &FileContents) -> Expiry {
        let chain = contents.certificate().into_iter().flat_map(pem::certificates);
        let chain = chain.flat_map(|der| Certificate::parse(&der));
        let blocks = contents.authorities().into_iter().flat_map(pem::blocks);
        let mut by_subject = BTreeMap::new();
        for authority in blocks.filter_map(|block| Certificate::parse(&block.der.ok()?).ok()) {
            let latest = by_subject.entry(authority.subject().to_vec()).or_insert(i64::MIN);
            *latest = authority.not_after().max(*latest);
        }
        Expiry {
            certificate: chain.map(|certificate| certificate.not_after()).min(),
            authority: by_subject.into_values().min(),
        }
    }
}
