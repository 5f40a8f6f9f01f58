//! Hashes and verifies passwords. Both take tens of milliseconds on purpose.

use bcrypt::{HashParts, Version};

use crate::{Error, Refusal};

/// The longest password that bcrypt supports, in bytes.
const MAX_BYTES: usize = 72;

/// Hashes a password with bcrypt, in the version that etcd writes. `cost` is 4 to 31.
///
/// # Errors
/// `PasswordTooLong`, `Random`.
pub fn hash(password: &str, cost: u32) -> Result<String, Error> {
    if password.len() > MAX_BYTES {
        return Err(Refusal::PasswordTooLong.into());
    }
    match bcrypt::hash_with_result(password, cost) {
        Ok(parts) => Ok(parts.format_for_version(Version::TwoA)),
        Err(error) => Err(Error::Random(error.to_string())),
    }
}

/// Whether a password matches a hash. As in etcd, bytes after the 72nd are ignored, and an invalid hash
/// matches no password. Unlike in etcd, the empty password matches no hash, since anybody can guess it.
pub fn verify(password: &str, hash: &[u8]) -> bool {
    let matches = |hash| bcrypt::verify(password, hash).unwrap_or(false);
    !is_empty(password) && std::str::from_utf8(hash).is_ok_and(matches)
}

/// Whether bcrypt takes a password for the empty one. It repeats a password with a zero byte after it, so it cannot
/// tell zero bytes from none.
pub fn is_empty(password: &str) -> bool {
    password.bytes().take(MAX_BYTES).all(|byte| byte == 0)
}

/// Whether a hash was made with this cost.
pub fn has_cost(hash: &[u8], cost: u32) -> bool {
    let parts = std::str::from_utf8(hash).ok().and_then(|hash| hash.parse::<HashParts>().ok());
    parts.is_some_and(|parts| parts.get_cost() == cost)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHEAP: u32 = 4;

    #[test]
    fn only_the_right_password_matches_a_hash() {
        for password in ["secret", "\0x", "p\u{e4}ss"] {
            let hash = hash(password, CHEAP).expect("a hash");
            assert!(hash.starts_with("$2a$04$") && hash.len() == 60, "{hash}");
            assert!(verify(password, hash.as_bytes()), "{password:?}");
            assert!(!verify("secret2", hash.as_bytes()), "{password:?}");
        }
    }

    #[test]
    fn nothing_matches_the_hash_of_the_empty_password() {
        let hash = hash("", CHEAP).expect("a hash");
        for password in ["", "\0", "\0\0\0", &("\0".repeat(MAX_BYTES) + "x")] {
            assert!(bcrypt::verify(password, &hash).expect("a valid hash"), "{password:?}");
            assert!(!verify(password, hash.as_bytes()), "{password:?}");
        }
    }

    #[test]
    fn a_hash_names_its_cost() {
        let hash = hash("secret", CHEAP).expect("a hash");
        assert!(has_cost(hash.as_bytes(), CHEAP));
        assert!(!has_cost(hash.as_bytes(), CHEAP + 1) && !has_cost(b"", CHEAP));
    }

    #[test]
    fn a_hash_from_go_is_verified() {
        // bcrypt of "p2" as etcd 3.7.1 stored it.
        let hash = b"$2a$04$evMusRa7DMofyPJnwCLNEuORA4O60ihUOdCzA8mgoA4F.Xse//PlK";
        assert!(verify("p2", hash) && !verify("p3", hash));
    }

    #[test]
    fn only_seventy_two_bytes_are_hashed_and_compared() {
        let longest = "x".repeat(72);
        let stored = hash(&longest, CHEAP).expect("a hash");
        assert!(verify(&longest, stored.as_bytes()));
        assert!(verify(&"x".repeat(90), stored.as_bytes()));
        assert!(!verify(&"x".repeat(71), stored.as_bytes()));
        let refused = hash(&"x".repeat(73), CHEAP).expect_err("refused");
        assert_eq!(refused.to_string(), "bcrypt: password length exceeds 72 bytes");
    }

    #[test]
    fn an_invalid_hash_matches_no_password() {
        for hash in [
            &b""[..],
            b"hello",
            b"\xff",
            b"$2a$99$evMusRa7DMofyPJnwCLNEuORA4O60ihUOdCzA8mgoA4F.Xse//PlK",
        ] {
            assert!(!verify("", hash) && !verify("hello", hash));
        }
    }
}
