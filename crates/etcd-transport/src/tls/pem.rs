//! Parses PEM. Only this module uses the PEM library, so that it can be replaced here.

use std::io;

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

/// The text from a `BEGIN` line to its `END` line.
pub(crate) struct Block {
    pub(crate) label: String,
    /// An error if the block is cut off or is not Base64.
    pub(crate) der: io::Result<CertificateDer<'static>>,
}

/// Splits a file into blocks. As in Go, a block may have any label and header lines, and a
/// damaged one does not hide the others.
pub(crate) fn blocks(text: &[u8]) -> Vec<Block> {
    let text = String::from_utf8_lossy(text);
    let mut lines = text.split(['\n', '\r']).map(str::trim_end).peekable();
    let mut blocks = Vec::new();
    while let Some(line) = lines.next() {
        let Some(label) = line.strip_prefix("-----BEGIN ") else { continue };
        let label = label.trim_end_matches('-').to_owned();
        let body = std::iter::from_fn(|| lines.next_if(|line| !line.starts_with("-----")));
        let base64: String = body
            .skip_while(|line| line.is_empty() || line.contains(':'))
            .flat_map(str::split_whitespace)
            .collect();
        let der = match lines.next_if(|line| line.starts_with(&format!("-----END {label}-----"))) {
            Some(_) => decode(&base64),
            None => Err(io::Error::other("a block has no END line")),
        };
        blocks.push(Block { label, der });
    }
    blocks
}

/// The library skips labels that it does not know, so it gets every block as a certificate.
fn decode(base64: &str) -> io::Result<CertificateDer<'static>> {
    let text = format!("-----BEGIN {CERTIFICATE}-----\n{base64}\n-----END {CERTIFICATE}-----\n");
    let der = rustls_pemfile::certs(&mut text.as_bytes()).next();
    der.unwrap_or_else(|| Err(io::Error::other("a block is empty")))
}

/// The intact blocks with the label `CERTIFICATE`, in order.
pub(crate) fn certificates(text: &[u8]) -> impl Iterator<Item = CertificateDer<'static>> + use<> {
    blocks(text).into_iter().filter(|block| block.label == CERTIFICATE).flat_map(|block| block.der)
}

/// The first intact private key of a file, read as PKCS#8, PKCS#1 and SEC1. Tools write any of
/// them under any label, since Go ignores it.
pub(crate) fn private_key(text: &[u8]) -> io::Result<Option<[PrivateKeyDer<'static>; 3]>> {
    let keys = blocks(text).into_iter().filter(|block| {
        block.label.ends_with("PRIVATE KEY") && !block.label.starts_with("ENCRYPTED")
    });
    let der = keys.map(|block| block.der).reduce(Result::or).transpose()?;
    Ok(der.map(|der| {
        [
            PrivateKeyDer::Pkcs8(der.to_vec().into()),
            PrivateKeyDer::Pkcs1(der.to_vec().into()),
            PrivateKeyDer::Sec1(der.to_vec().into()),
        ]
    }))
}

/// All revocation lists of a file. A damaged one is an error: skipping it would admit its clients.
pub(crate) fn revocation_lists(
    mut text: &[u8],
) -> io::Result<Vec<CertificateRevocationListDer<'static>>> {
    rustls_pemfile::crls(&mut text).collect()
}
