//! The type of auth token that both servers issue.

use std::path::Path;

/// The minimum cost, since test passwords need no protection.
const BCRYPT_COST: u8 = 4;

/// The token provider, as set by `--auth-token`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenType {
    /// Simple tokens, valid until their user changes.
    Simple,
    /// JWTs, valid until any user or role changes.
    Signed,
}

impl TokenType {
    /// Every third store uses JWTs.
    pub(crate) fn of_store(number: u64) -> TokenType {
        if number % 3 == 1 { TokenType::Signed } else { TokenType::Simple }
    }

    /// Returns the flags for both servers. Writes the signing key, if any, into `home`.
    pub(crate) fn flags(self, home: &Path) -> Vec<String> {
        let mut flags = vec![format!("--bcrypt-cost={BCRYPT_COST}")];
        if self == TokenType::Signed {
            let key = home.join("key");
            std::fs::write(&key, [b'k'; 64]).expect("the directory can be written");
            let key = key.display();
            flags.push(format!("--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=1h"));
        }
        flags
    }
}
