//! The fuzz target of certificates.

use etcd_x509::{Certificate, Role, verify_chain, verify_hostname};
use rcgen::{BasicConstraints, CertificateParams, GeneralSubtree, IsCa, KeyPair, NameConstraints};

const NOW: i64 = 1_800_000_000;

/// Parses and verifies a certificate. Returns the number of checks that it passes.
pub fn run(input: &[u8]) -> usize {
    let Ok(certificate) = Certificate::parse(input) else { return 0 };
    let itself = std::slice::from_ref(&certificate);
    let results = [
        verify_chain(&certificate, &[], itself, Role::Server, NOW),
        verify_chain(&certificate, itself, &[], Role::Client, NOW),
        verify_hostname(&certificate, "a.etcd.test"),
        verify_hostname(&certificate, "127.0.0.1"),
    ];
    results.iter().flatten().count()
}

/// A CA's certificate with names and constraints.
pub fn seed() -> Vec<u8> {
    let names = ["*.etcd.test", "127.0.0.1", "::1"].map(str::to_owned);
    let mut params = CertificateParams::new(names).expect("valid names");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::Any];
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("etcd.test".to_owned())],
        excluded_subtrees: vec![
            GeneralSubtree::IpAddress("10.0.0.0/8".parse().expect("a subnet")),
            GeneralSubtree::Rfc822Name("root@etcd.test".to_owned()),
        ],
    });
    params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate").der().to_vec()
}
