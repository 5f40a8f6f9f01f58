//! Parses PEM. Only this module uses the PEM library, so that it can be replaced here.

use std::io;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";
/// Why a block for which [`has_commented_block`] holds is ignored.
pub(crate) const COMMENTED: &str = "has other text before \"-----BEGIN\" on the same line";
const REVOCATION_LIST: &str = "X509 CRL";
const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// The text from a `BEGIN` marker to its `END` marker.
pub(crate) struct Block {
    pub(crate) label: String,
    /// An error if the block is cut off or is not Base64.
    pub(crate) der: io::Result<CertificateDer<'static>>,
    is_indented: bool,
}

/// Splits a file into blocks. As in Go, a block may have any label and header lines, and a damaged one does not
/// hide the others. Unlike in Go, it may also be indented, or follow another block on the same line. After any
/// other text, such as `#`, it is a comment.
pub(crate) fn blocks(text: &[u8]) -> Vec<Block> {
    // PEM is ASCII, so this drops only byte order marks, other invisible characters, and the zeros of UTF-16.
    let is_kept = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let text: String = text.iter().copied().filter(is_kept).map(char::from).collect();
    let pieces = text.split(BEGIN);
    let pairs = pieces.clone().zip(pieces.skip(1));
    pairs
        .filter(|(before, _)| may_precede_block(before))
        .map(|(before, piece)| block(piece, before.ends_with([' ', '\t'])))
        .collect()
}

/// The blocks of a member's own certificate or key. Go skips indented ones, so beside others they may be outdated.
pub(crate) fn own_blocks(text: &[u8]) -> Vec<Block> {
    let mut blocks = blocks(text);
    let is_plain = |it: &&Block| !it.is_indented && it.der.is_ok();
    let labels = Vec::from_iter(blocks.iter().filter(is_plain).map(|it| it.label.clone()));
    let is_key = |label: &str| label.ends_with("PRIVATE KEY");
    blocks.retain(|it| {
        !it.is_indented || !labels.iter().any(|label| is_key(label) == is_key(&it.label))
    });
    blocks
}

fn may_precede_block(text: &str) -> bool {
    let line = text.rsplit(['\n', '\r']).next().unwrap_or_default().trim();
    line.is_empty() || line.ends_with(DASHES)
}

/// Parses what follows `BEGIN`, up to the next block.
fn block(text: &str, is_indented: bool) -> Block {
    let (label, rest) = text.split_once("--").unwrap_or_default();
    let der = match rest.split_once(&format!("-----END {label}-----")) {
        Some((body, _)) => {
            let lines = body.trim_start_matches('-').split(['\n', '\r']).map(str::trim);
            let lines = lines.skip_while(|line| line.is_empty() || line.contains(':'));
            decode(&lines.flat_map(str::split_whitespace).collect::<String>())
        }
        None => Err(io::Error::other("a block has no END line")),
    };
    Block { label: label.to_owned(), der, is_indented }
}

/// Whether [`blocks`] takes a `BEGIN` marker for a part of a comment.
pub(crate) fn has_commented_block(text: &[u8]) -> bool {
    String::from_utf8_lossy(text).matches(BEGIN).count() > blocks(text).len()
}

/// Whether the text is ASCII, and each marker has a line to itself. Otherwise Go may not see all blocks.
pub(crate) fn is_regular(text: &[u8]) -> bool {
    let is_alone = |line: &str| {
        line.starts_with(DASHES)
            && line.trim_end().ends_with(DASHES)
            && line.matches(DASHES).count() == 2
    };
    text.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
        && String::from_utf8_lossy(text).lines().filter(|it| it.contains(DASHES)).all(is_alone)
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
    let keys = own_blocks(text).into_iter().filter(|block| {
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

/// All certificates of a PEM file, as DER. Byte order marks, indentation, and a missing line break between two
/// blocks do not matter.
///
/// # Errors
/// A block is cut off or is not Base64.
pub fn pem_certificates(text: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    all_with_label(text, CERTIFICATE)
}

/// All revocation lists of a file. A damaged block is an error: skipping it would admit its clients.
pub(crate) fn revocation_lists(text: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    all_with_label(text, REVOCATION_LIST)
}

fn all_with_label(text: &[u8], label: &str) -> io::Result<Vec<Vec<u8>>> {
    let blocks = blocks(text).into_iter().filter(|it| it.label == label || it.der.is_err());
    blocks.map(|block| Ok(block.der?.to_vec())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";
    const SECOND: &str = "-----BEGIN CERTIFICATE-----\nBwgJ\n-----END CERTIFICATE-----\n";

    #[test]
    fn two_joined_files_give_both_blocks_however_each_was_saved() {
        let forms: [fn(&str) -> Vec<u8>; 9] = [
            |text| text.into(),
            |text| text.trim_end().into(),
            |text| format!("\u{feff}{text}").into(),
            |text| text.replace('\n', "\r\n").into(),
            |text| text.replace('\n', "\r").into(),
            |text| text.replace('\n', " ").into(),
            |text| text.lines().flat_map(|it| [" \t\u{a0}", it, "\n"]).collect::<String>().into(),
            |text| format!("\nsubject=CN=Zürich\n{text}\x1a").into(),
            |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for text in
            forms.iter().flat_map(|one| forms.map(|next| [one(FIRST), next(SECOND)].concat()))
        {
            let found = pem_certificates(&text).expect("intact blocks");
            assert_eq!(found, [vec![1, 2, 3, 4, 5, 6], vec![7, 8, 9]], "{}", text.escape_ascii());
            assert!(!has_commented_block(&text));
        }
    }

    #[test]
    fn an_indented_block_of_an_own_file_counts_only_if_it_is_alone() {
        let indented = format!(" {FIRST}");
        let own = |text: &str| {
            Vec::from_iter(
                own_blocks(text.as_bytes()).into_iter().flat_map(|it| it.der).map(|it| it[0]),
            )
        };
        assert_eq!(own(&indented), [1]);
        assert_eq!(own(&format!("{indented}{SECOND}")), [7]);
    }

    #[test]
    fn text_after_a_marker_is_irregular() {
        assert!(is_regular(FIRST.as_bytes()));
        assert!(!is_regular(FIRST.replacen("-\n", "- disabled\n", 1).as_bytes()));
    }

    #[test]
    fn a_block_after_other_text_is_a_comment() {
        for mark in ["#", " # ", "// ", "old"] {
            let text = format!("{mark}{FIRST}{SECOND}{mark}{FIRST}");
            assert_eq!(pem_certificates(text.as_bytes()).expect("a block"), [[7, 8, 9]]);
            assert!(has_commented_block(text.as_bytes()));
        }
    }

    #[test]
    fn a_file_that_is_cut_off_in_a_block_is_an_error() {
        for length in BEGIN.len()..SECOND.trim_end().len() {
            let text = format!("{FIRST}{}", &SECOND[..length]);
            assert!(pem_certificates(text.as_bytes()).is_err(), "{text}");
        }
    }
}
