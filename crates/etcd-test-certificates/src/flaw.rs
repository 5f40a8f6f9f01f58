//! Errors in the certificates of authorities.

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
    date_time_ymd,
};

/// An error in the certificate of an authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The certificate has `CA:FALSE`, like the certificate of a server or a client.
    NotAnAuthority,
    /// The certificate has no basic constraints.
    WithoutConstraints,
    /// The certificate's key usage does not include signing certificates.
    MaySignNothing,
    /// The certificate was valid until 2020.
    Expired,
    /// The certificate becomes valid in 4000.
    NotYetValid,
    /// The authority can issue certificates only for servers.
    ForServers,
    /// The authority cannot issue certificates for other authorities.
    WithoutIntermediates,
}

impl Flaw {
    pub(crate) fn add_to(self, params: &mut CertificateParams) {
        match self {
            Flaw::NotAnAuthority => params.is_ca = IsCa::ExplicitNoCa,
            Flaw::WithoutConstraints => params.is_ca = IsCa::NoCa,
            Flaw::MaySignNothing => params.key_usages = vec![KeyUsagePurpose::DigitalSignature],
            Flaw::Expired => params.not_after = date_time_ymd(2020, 1, 1),
            Flaw::NotYetValid => params.not_before = date_time_ymd(4000, 1, 1),
            Flaw::ForServers => {
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            }
            Flaw::WithoutIntermediates => {
                params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            }
        }
    }
}
