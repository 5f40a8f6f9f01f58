//! Reads and validates the certificate, key and CA files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcd_input::{MAX_FILE_BYTES, read_file};
use etcd_x509::Certificate;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::tls::file_version::FileVersion;
use crate::tls::pem;
use crate::tls::trust_store::TrustStore;
use crate::{Error, error};

const CERTIFICATE: &str = "certificate file";
const KEY: &str = "private key file";
const AUTHORITIES: &str = "trusted CA file";

/// The paths of a listener's or a dialer's TLS files.
#[derive(Clone, Debug)]
pub(crate) struct Paths {
    /// The certificate and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    pub(crate) authorities: Option<PathBuf>,
}

/// The contents of the TLS files. The configuration is rebuilt only if they change.
#[derive(PartialEq, Eq)]
pub(crate) struct FileContents {
    identity: Option<(Vec<u8>, Vec<u8>)>,
    authorities: Option<Vec<u8>>,
}

impl FileContents {
    /// Whether a file of certificates ends in a damaged block, as it may while it is written.
    pub(crate) fn is_cut_off(&self) -> bool {
        let mut texts = self.certificate().into_iter().chain(self.authorities());
        texts.any(|text| pem::blocks(text).last().is_some_and(|block| block.der.is_err()))
    }

    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        self.identity.as_ref().map(|(certificate, _)| &certificate[..])
    }

    pub(crate) fn authorities(&self) -> Option<&[u8]> {
        self.authorities.as_deref()
    }
}

/// The files' names, for the log.
impl fmt::Display for Paths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.files().map(|file| file.display().to_string()).collect();
        f.write_str(&names.join(", "))
    }
}

impl Paths {
    fn files(&self) -> impl Iterator<Item = &Path> {
        let pair = self.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
        pair.chain(&self.authorities).map(PathBuf::as_path)
    }

    /// The versions of the files now.
    pub(crate) fn versions(&self) -> Vec<FileVersion> {
        self.files().map(FileVersion::of).collect()
    }

    /// Reads all the files.
    pub(crate) fn read(&self) -> Result<FileContents, Error> {
        let identity = match &self.identity {
            Some((certificate, key)) => Some((read(CERTIFICATE, certificate)?, read(KEY, key)?)),
            None => None,
        };
        Ok(FileContents {
            identity,
            authorities: read_optional(AUTHORITIES, self.authorities.as_deref())?,
        })
    }

    /// Reads only the trusted CA file, and takes the certificate and its key from `before`.
    pub(crate) fn read_authorities(&self, before: &FileContents) -> Result<FileContents, Error> {
        let authorities = read_optional(AUTHORITIES, self.authorities.as_deref())?;
        Ok(FileContents { identity: before.identity.clone(), authorities })
    }

    /// Parses this member's certificate and key, and checks that they match.
    pub(crate) fn certified_key(
        &self,
        contents: &FileContents,
        provider: &CryptoProvider,
    ) -> Result<Option<Arc<CertifiedKey>>, Error> {
        let (Some((certificate_file, key_file)), Some((certificate, key))) =
            (&self.identity, &contents.identity)
        else {
            return Ok(None);
        };
        let (chain, parsed) = certificates(CERTIFICATE, certificate_file, certificate)?;
        let key = private_key(key_file, key, provider)?;
        // If the public key cannot be derived, a mismatch only shows in the handshake.
        if key.public_key().is_some_and(|public| public.as_ref() != parsed[0].public_key()) {
            return Err(Error::TlsKeyMismatch {
                certificate: certificate_file.clone(),
                key: key_file.clone(),
            });
        }
        Ok(Some(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// The trust store that verifies the remote certificate: the trusted CA file if there is one,
    /// otherwise the system roots.
    pub(crate) fn trusted(&self, contents: &FileContents) -> Result<TrustStore, Error> {
        let (Some(file), Some(text)) = (&self.authorities, &contents.authorities) else {
            return Ok(TrustStore::System);
        };
        let (_, parsed) = certificates(AUTHORITIES, file, text)?;
        Ok(TrustStore::File(parsed))
    }
}

fn read(what: &'static str, file: &Path) -> Result<Vec<u8>, Error> {
    read_file(file, MAX_FILE_BYTES).map_err(|error| Error::TlsFile {
        what,
        file: file.to_owned(),
        problem: format!("cannot be read ({})", error::reason(&error)),
        remedy: match error.kind() {
            std::io::ErrorKind::FileTooLarge => "check the path",
            _ => "check the path, and that this user may read the file",
        },
    })
}

fn read_optional(what: &'static str, file: Option<&Path>) -> Result<Option<Vec<u8>>, Error> {
    file.map(|file| read(what, file)).transpose()
}

/// The certificates of a file, as DER and parsed. There is at least one.
fn certificates(
    what: &'static str,
    file: &Path,
    text: &[u8],
) -> Result<(Vec<CertificateDer<'static>>, Vec<Certificate>), Error> {
    let wrong = |problem: String| Error::TlsFile {
        what,
        file: file.to_owned(),
        problem,
        remedy: "give a PEM file with at least one \"-----BEGIN CERTIFICATE-----\" block",
    };
    if text.is_empty() {
        return Err(wrong("is empty".to_owned()));
    }
    let (mut ders, mut parsed) = (Vec::new(), Vec::new());
    let mut skipped = pem::has_commented_block(text).then(|| pem::COMMENTED.to_owned());
    let blocks = if what == AUTHORITIES { pem::blocks(text) } else { pem::own_blocks(text) };
    for pem::Block { label, der, .. } in blocks {
        // etcd trusts every certificate of a CA file, whatever its label.
        if label != pem::CERTIFICATE && what != AUTHORITIES {
            continue;
        }
        match der.map(|der| (Certificate::parse(&der), der)) {
            Ok((Ok(certificate), der)) => {
                ders.push(der);
                parsed.push(certificate);
            }
            // In an irregular file, etcd may not see this block, and then accepts the file.
            Ok((Err(error), _)) if label == pem::CERTIFICATE && pem::is_regular(text) => {
                return Err(unreadable_certificate(what, file, ders.len() + 1, &error));
            }
            Ok(_) => skipped = Some(format!("holds no plain certificate under {label:?}")),
            Err(error) => skipped = Some(format!("not valid PEM ({error})")),
        }
    }
    if ders.is_empty() {
        return Err(wrong(skipped.unwrap_or_else(|| "holds no certificate".to_owned())));
    }
    if let Some(error) = skipped {
        tracing::warn!(file = %file.display(), error, "ignored a block of a {what}");
    }
    Ok((ders, parsed))
}

fn private_key(
    file: &Path,
    text: &[u8],
    provider: &CryptoProvider,
) -> Result<Arc<dyn SigningKey>, Error> {
    let wrong = |problem: String| Error::TlsFile {
        what: KEY,
        file: file.to_owned(),
        problem,
        remedy: "give a PEM file with one unencrypted \"PRIVATE KEY\" block",
    };
    if text.is_empty() {
        return Err(wrong("is empty".to_owned()));
    }
    let encrypted = || {
        String::from_utf8_lossy(text)
            .contains("ENCRYPTED")
            .then(|| wrong("is encrypted".to_owned()))
    };
    let [pkcs8, pkcs1, sec1] = pem::private_key(text)
        .map_err(|error| wrong(format!("not valid PEM ({error})")))?
        .ok_or_else(|| encrypted().unwrap_or_else(|| wrong("holds no private key".to_owned())))?;
    let load = |key| provider.key_provider.load_private_key(key);
    load(pkcs8).or_else(|_| load(pkcs1)).or_else(|_| load(sec1)).map_err(|error| {
        encrypted().unwrap_or_else(|| Error::TlsFile {
            what: KEY,
            file: file.to_owned(),
            problem: format!("not a usable private key ({error})"),
            remedy: "give an RSA (2048 bits or more), ECDSA (P-256, P-384, P-521) or Ed25519 key",
        })
    })
}

fn unreadable_certificate(
    what: &'static str,
    file: &Path,
    number: usize,
    error: &dyn std::fmt::Display,
) -> Error {
    Error::TlsFile {
        what,
        file: file.to_owned(),
        problem: format!("certificate {number} in it is not a valid X.509 certificate ({error})"),
        remedy: "make the certificate again, or copy it again whole",
    }
}
