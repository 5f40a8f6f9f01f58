//! Generates the cluster's CA, and certificates for its members and a client.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

use super::member::Identity;

/// The subject alternative names. Members listen only on loopback.
const HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Generates a CA and one certificate for each name in `directory`, unless all of them exist. A
/// member uses its certificate to serve clients, and on both sides of peer connections.
pub(crate) fn provide(directory: &Path, names: &[&str]) -> Result<()> {
    let complete = names.iter().all(|name| {
        let files = identity(directory, name);
        files.authority.is_file() && files.certificate.is_file() && files.key.is_file()
    });
    if complete {
        return Ok(());
    }
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let authority = authority().context("making the certificate authority")?;
    fs::write(directory.join("ca.pem"), authority.pem())?;
    for name in names {
        let key = KeyPair::generate()?;
        let certificate = parameters(name)?.signed_by(&key, &authority)?;
        let files = identity(directory, name);
        fs::write(&files.certificate, certificate.pem())?;
        write_secret(&files.key, &key.serialize_pem())?;
    }
    Ok(())
}

/// The files that `provide` makes for a name.
pub(crate) fn identity(directory: &Path, name: &str) -> Identity {
    Identity {
        authority: directory.join("ca.pem"),
        certificate: directory.join(format!("{name}.pem")),
        key: directory.join(format!("{name}-key.pem")),
    }
}

fn authority() -> Result<CertifiedIssuer<'static, KeyPair>> {
    let mut parameters = CertificateParams::new(Vec::new())?;
    parameters.distinguished_name.push(DnType::CommonName, "etcd cluster on this machine");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(CertifiedIssuer::self_signed(parameters, KeyPair::generate()?)?)
}

fn parameters(name: &str) -> Result<CertificateParams> {
    let mut parameters = CertificateParams::new(HOSTS.map(str::to_owned))?;
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    parameters.use_authority_key_identifier_extension = true;
    Ok(parameters)
}

/// Writes a file that only its owner can read.
fn write_secret(path: &Path, text: &str) -> Result<()> {
    let mut file = fs::OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .with_context(|| format!("creating {}", path.display()))?;
    file.write_all(text.as_bytes()).with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn certificates_are_made_once_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        provide(directory.path(), &["m1", "client"]).unwrap();
        let read = |name: &str| {
            let files = identity(directory.path(), name);
            [files.authority, files.certificate, files.key].map(|file| fs::read(file).unwrap())
        };
        let first = read("m1");
        provide(directory.path(), &["m1", "client"]).unwrap();
        assert_eq!(read("m1"), first);
        assert_ne!(read("client")[1], first[1]);
    }

    #[test]
    fn adding_a_member_reissues_all_certificates() {
        let directory = tempfile::tempdir().unwrap();
        provide(directory.path(), &["m1"]).unwrap();
        let alone = fs::read(directory.path().join("m1.pem")).unwrap();
        provide(directory.path(), &["m1", "m2"]).unwrap();
        // The first CA's key was not saved, so all certificates are reissued.
        assert_ne!(fs::read(directory.path().join("m1.pem")).unwrap(), alone);
    }

    #[test]
    fn only_the_owner_can_read_a_key() {
        let directory = tempfile::tempdir().unwrap();
        provide(directory.path(), &["m1"]).unwrap();
        let mode = fs::metadata(directory.path().join("m1-key.pem")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
