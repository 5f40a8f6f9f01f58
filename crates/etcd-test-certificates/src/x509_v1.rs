//! Certificates of X.509 version 1.

use std::fs;

use pem::Pem;
use rcgen::SigningKey as _;

use crate::der::{self, Parts};
use crate::{Authority, Identity};

impl Identity {
    /// Converts the certificate to X.509 version 1, which has no version field and no extensions.
    /// `signer` signs it again.
    ///
    /// # Panics
    /// If the file is not a certificate.
    pub fn make_version_1(&self, signer: &Authority) {
        let file = fs::read(&self.certificate).expect("read");
        let certificate = pem::parse(file).expect("PEM");
        let Parts { body, algorithm } = Parts::of(certificate.contents());
        let kept: Vec<_> =
            body.into_iter().filter(|part| !der::is_context_specific(part)).collect();
        let body = der::sequence(&kept);
        let signature = signer.issuer.key().sign(&body).expect("signed");
        let certificate = der::sequence(&[&body, algorithm, &der::bits(&signature)]);
        let certificate = pem::encode(&Pem::new("CERTIFICATE", certificate));
        fs::write(&self.certificate, certificate).expect("written");
    }
}
