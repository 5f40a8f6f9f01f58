//! Certificate authorities.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, date_time_ymd,
};

use crate::{Flaw, Identity};

/// A certificate authority with its files in one directory.
#[derive(Debug)]
pub struct Authority {
    directory: PathBuf,
    name: String,
    pub(crate) issuer: Issuer<'static, KeyPair>,
    /// The certificates between this authority and the root, in PEM. They are added to all that it
    /// issues.
    chain: String,
}

impl Authority {
    /// Creates a root authority with the certificate `name.pem` in `directory`.
    ///
    /// # Panics
    /// If the certificate cannot be created or written, as in all other methods.
    pub fn new(directory: &Path, name: &str) -> Authority {
        Authority::self_signed(directory, name, authority_params(name, &[]))
    }

    /// Creates an authority with a flawed certificate. It is also valid for 127.0.0.1, so that a
    /// server can use it.
    pub fn flawed(directory: &Path, name: &str, flaw: Flaw) -> Authority {
        let mut params = authority_params(name, &["127.0.0.1"]);
        flaw.add_to(&mut params);
        Authority::self_signed(directory, name, params)
    }

    fn self_signed(directory: &Path, name: &str, params: CertificateParams) -> Authority {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        Identity::write(directory, name, &certificate.pem(), &key.serialize_pem());
        let (directory, name) = (directory.to_owned(), name.to_owned());
        Authority { directory, name, issuer: Issuer::new(params, key), chain: String::new() }
    }

    /// Creates an intermediate authority, which this one has signed.
    pub fn intermediate(&self, name: &str) -> Authority {
        let params = authority_params(name, &[]);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        let chain = certificate.pem() + &self.chain;
        Identity::write(&self.directory, name, &chain, &key.serialize_pem());
        let (directory, name) = (self.directory.clone(), name.to_owned());
        Authority { directory, name, issuer: Issuer::new(params, key), chain }
    }

    /// Creates a valid certificate for the same name and key in the file `stem.pem`.
    pub fn renewed(&self, stem: &str) -> PathBuf {
        let certificate = authority_params(&self.name, &[]).self_signed(self.issuer.key());
        let file = self.directory.join(format!("{stem}.pem"));
        fs::write(&file, certificate.expect("a certificate").pem()).expect("written");
        file
    }

    /// The authority's own certificate and key, to use them for a connection.
    pub fn itself(&self) -> Identity {
        let key = self.directory.join(format!("{}-key.pem", self.name));
        Identity { certificate: self.file(), key }
    }

    /// The file of the authority's certificate.
    pub fn file(&self) -> PathBuf {
        self.directory.join(format!("{}.pem", self.name))
    }

    /// Issues a certificate for servers and clients, with a common name and alternative names.
    pub fn issue(&self, common_name: &str, names: &[&str]) -> Identity {
        self.issue_for(&KeyPair::generate().expect("a key"), common_name, names)
    }

    /// Issues a certificate with a serial number, so that it can be revoked.
    pub fn issue_numbered(&self, common_name: &str, serial: u64) -> Identity {
        let mut params = leaf_params(common_name, &[]);
        params.serial_number = Some(SerialNumber::from(serial));
        let key = KeyPair::generate().expect("a key");
        self.sign(&params, &key, &self.stem(common_name))
    }

    /// Like [`Authority::issue`], for an existing key.
    pub fn issue_for(&self, key: &KeyPair, common_name: &str, names: &[&str]) -> Identity {
        self.sign(&leaf_params(common_name, names), key, &self.stem(common_name))
    }

    /// Issues a certificate for a server or a client in the files `stem.pem` and `stem-key.pem`.
    pub fn issue_to(&self, stem: &str, common_name: &str, side: Side, names: &[&str]) -> Identity {
        let mut params = leaf_params(common_name, names);
        // Python refuses a certificate without it.
        params.use_authority_key_identifier_extension = true;
        if side == Side::Client {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        }
        self.sign(&params, &KeyPair::generate().expect("a key"), stem)
    }

    fn stem(&self, common_name: &str) -> String {
        format!("{}-{common_name}", self.name)
    }

    fn sign(&self, params: &CertificateParams, key: &KeyPair, stem: &str) -> Identity {
        let certificate = params.signed_by(key, &self.issuer).expect("a certificate");
        let chain = certificate.pem() + &self.chain;
        Identity::write(&self.directory, stem, &chain, &key.serialize_pem())
    }

    /// A revocation list in DER that revokes one serial number.
    pub fn revocation_list(&self, serial: u64) -> Vec<u8> {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2120, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).expect("a list").der().to_vec()
    }
}

/// The sides of connections for which a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Only clients.
    Client,
    /// Servers and clients.
    Server,
}

/// Creates a self-signed certificate that is also an authority, like `openssl req -x509`, in the
/// files `own.pem` and `own-key.pem`.
///
/// # Panics
/// If it cannot be created or written.
pub fn self_signed(directory: &Path, names: &[&str]) -> Identity {
    let mut params = CertificateParams::new(owned(names)).expect("good names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate");
    Identity::write(directory, "own", &certificate.pem(), &key.serialize_pem())
}

fn authority_params(name: &str, names: &[&str]) -> CertificateParams {
    let mut params = params(name, names);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn leaf_params(common_name: &str, names: &[&str]) -> CertificateParams {
    let mut params = params(common_name, names);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params
}

fn params(common_name: &str, names: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(owned(names)).expect("good names");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}
