//! The keys of an archive, and the encryption of an object.

use std::fs::File;
use std::path::Path;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use etcd_proto::backuppb::Header;

use crate::Error;

const KEY_BYTES: usize = 32;
const MAX_FILE_BYTES: u64 = 1 << 20;
/// In a key file, this stands for objects without encryption.
pub(crate) const NO_KEY: &str = "none";
const ADVICE: &str = "write one key a line, as `openssl rand -base64 32` prints it";

/// The keys with their ids; zero is the id of no key. Invariant: not empty. The first one encrypts.
pub(crate) struct Keys(Vec<(u64, Option<hmac::Key>)>);

/// Encrypts the sections of one object, each with its number as the nonce.
pub(crate) struct Cipher(Option<LessSafeKey>);

impl Keys {
    pub(crate) fn load(path: Option<&Path>) -> Result<Keys, Error> {
        let Some(path) = path else { return Ok(Keys(vec![(0, None)])) };
        // Keys are ASCII, so a comment may be in any code page.
        File::open(path)
            .and_then(|file| etcd_input::read_to_end(etcd_input::decoder(file), MAX_FILE_BYTES))
            .map_err(|error| error.to_string())
            .and_then(|bytes| Keys::parse(&String::from_utf8_lossy(&bytes)))
            .map_err(|reason| Error::Options(format!("key file {}: {reason}", path.display())))
    }

    pub(crate) fn parse(text: &str) -> Result<Keys, String> {
        if text.contains('\0') {
            return Err(format!("it is not UTF-8 text: {ADVICE}"));
        }
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let uncommented = line.split('\r').filter_map(|line| line.split('#').next());
            for word in uncommented.flat_map(str::split_whitespace) {
                keys.push(parse_key(word).ok_or(format!("line {number} is no key: {ADVICE}"))?);
            }
        }
        if keys.is_empty() { Err(format!("it has no key: {ADVICE}")) } else { Ok(Keys(keys)) }
    }

    pub(crate) fn current_id(&self) -> u64 {
        self.0[0].0
    }

    /// Each object has a key of its own, so no nonce is used twice.
    pub(crate) fn cipher(&self, header: &Header) -> Result<Cipher, Error> {
        let Header { name, key_id, salt, .. } = header;
        let Some((_, key)) = self.0.iter().find(|(id, _)| id == key_id) else {
            return Err(Error::WrongKey(match key_id {
                0 => format!(
                    "{name} is not encrypted: to accept that, add a last line `{NO_KEY}` to the \
                     key file"
                ),
                _ => {
                    format!("{name} needs key {key_id:016x}: give a --backup-key-file that has it")
                }
            }));
        };
        Ok(Cipher(key.as_ref().map(|key| {
            let derived = hmac::sign(key, &[b"object", &salt[..]].concat());
            let key = UnboundKey::new(&AES_256_GCM, derived.as_ref());
            LessSafeKey::new(key.expect("SHA-256 is as long as the key"))
        })))
    }
}

fn parse_key(word: &str) -> Option<(u64, Option<hmac::Key>)> {
    if word == NO_KEY {
        return Some((0, None));
    }
    let bytes = base64::engine::general_purpose::STANDARD.decode(word).ok()?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, &<[u8; KEY_BYTES]>::try_from(bytes).ok()?);
    let id = u64::from_be_bytes(*hmac::sign(&key, b"id").as_ref().first_chunk()?);
    Some((id | 1, Some(key)))
}

impl Cipher {
    /// Encrypts `bytes` and appends their tag, which also covers `associated`.
    pub(crate) fn seal(&self, number: u32, associated: &[u8], bytes: &mut Vec<u8>) {
        if let Some(key) = &self.0 {
            let sealed = key.seal_in_place_append_tag(nonce(number), Aad::from(associated), bytes);
            sealed.expect("a section is far below the limit of AES-GCM");
        }
    }

    /// Reverses [`Cipher::seal`]; `None` if anything was changed.
    pub(crate) fn open<'b>(
        &self,
        number: u32,
        associated: &[u8],
        bytes: &'b mut [u8],
    ) -> Option<&'b mut [u8]> {
        match &self.0 {
            Some(key) => key.open_in_place(nonce(number), Aad::from(associated), bytes).ok(),
            None => Some(bytes),
        }
    }
}

fn nonce(number: u32) -> Nonce {
    let mut nonce = [0; 12];
    nonce[8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_is_read_as_editors_save_it() {
        let key = "A".repeat(43) + "=";
        let ids =
            |text: &str| Keys::parse(text).map(|it| Vec::from_iter(it.0.iter().map(|it| it.0)));
        let expected = ids(&format!("{key}\nnone")).unwrap();
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("\u{feff}# new{end} {key} # June{end}{end}none{end}");
            let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let with_latin_comment = [text.as_bytes(), b"# caf\xe9"].concat();
            for bytes in [text.into_bytes(), utf16, with_latin_comment] {
                let file = tempfile::NamedTempFile::new().unwrap();
                std::fs::write(&file, bytes).unwrap();
                let Keys(keys) = Keys::load(Some(file.path())).unwrap();
                assert_eq!(Vec::from_iter(keys.iter().map(|it| it.0)), expected);
            }
        }
        assert!(ids("# nothing\n").unwrap_err().contains("no key"));
        let error = ids(&format!("{key}\nsecret")).unwrap_err();
        assert!(error.starts_with("line 2") && !error.contains("secret"), "{error}");
    }
}
