//! Simple tokens: random strings that each member maps to users.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use rand::RngExt as _;

/// The number of random letters in a token.
const LETTERS: usize = 16;
/// The letters to choose from.
const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// The default of `--auth-token-ttl`, as in etcd.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// The simple tokens, with their users and expiries.
///
/// Tokens are assigned by commands in the raft log, so every member has them. Each member tracks their
/// expiries on its own, and loses all tokens when it stops. The replicated state does not depend on them.
///
/// The log does not record when a token was assigned. So a member that is catching up with the log, after a
/// start or a long time without a leader, ignores the tokens of clients of other members: they may have
/// expired long ago.
pub struct SimpleTokens {
    by_token: RwLock<HashMap<Box<str>, TokenEntry>>,
    /// Whether this member is catching up with the log.
    is_behind: AtomicBool,
    ttl_ms: AtomicU64,
    /// The start of the clock for expiries.
    start: Instant,
}

struct TokenEntry {
    user: Arc<str>,
    expiry_ms: AtomicU64,
}

impl std::fmt::Debug for SimpleTokens {
    /// Prints how many tokens there are, but none of them.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let tokens = self.by_token.read().len();
        formatter.debug_struct("SimpleTokens").field("held", &tokens).finish()
    }
}

impl Default for SimpleTokens {
    fn default() -> SimpleTokens {
        SimpleTokens {
            by_token: RwLock::default(),
            is_behind: AtomicBool::new(false),
            ttl_ms: AtomicU64::new(milliseconds(DEFAULT_TTL)),
            start: Instant::now(),
        }
    }
}

impl SimpleTokens {
    /// The random part of a new token. The proposer puts it into the command that assigns the token.
    pub fn random_prefix() -> String {
        let mut random = rand::rng();
        (0..LETTERS).map(|_| char::from(ALPHABET[random.random_range(0..ALPHABET.len())])).collect()
    }

    /// Sets how long an unused token stays valid; zero means etcd's default of 300 s.
    pub fn set_ttl(&self, ttl: Duration) {
        let ttl = if ttl.is_zero() { DEFAULT_TTL } else { ttl };
        self.ttl_ms.store(milliseconds(ttl), Ordering::Relaxed);
    }

    /// How long an unused token stays valid.
    pub fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl_ms.load(Ordering::Relaxed))
    }

    /// Must be called when the entries that are applied next may be old.
    pub fn fall_behind(&self) {
        self.is_behind.store(true, Ordering::Relaxed);
    }

    /// Must be called when entries are applied as soon as they are committed.
    pub fn catch_up(&self) {
        self.is_behind.store(false, Ordering::Relaxed);
    }

    /// Assigns the token of the entry at `index`, whose client is connected to another member. Has no effect
    /// if the entry may be old.
    pub fn assign_elsewhere(&self, user: &str, prefix: &str, index: u64) {
        if !self.is_behind.load(Ordering::Relaxed) {
            self.assign(user, prefix, index);
        }
    }

    /// Assigns the token of the entry at `index`, and returns it.
    pub fn assign(&self, user: &str, prefix: &str, index: u64) -> String {
        let token = format!("{prefix}.{index}");
        let expiry_ms = AtomicU64::new(self.expiry_after_use(self.now_ms()));
        let entry = TokenEntry { user: user.into(), expiry_ms };
        self.by_token.write().insert(token.as_str().into(), entry);
        token
    }

    /// The index of the entry that assigned a token. Until this member has applied it, the token
    /// may be valid but unknown here. `None` if the token is malformed.
    pub fn index(token: &str) -> Option<u64> {
        let (_, index) = token.split_once('.')?;
        let is_decimal = index.bytes().all(|byte| byte.is_ascii_digit());
        index.parse().ok().filter(|_| is_decimal)
    }

    /// The user of a valid token. Renews the expiry of the token.
    pub fn user(&self, token: &str) -> Option<Arc<str>> {
        self.user_at(token, self.now_ms())
    }

    fn user_at(&self, token: &str, now_ms: u64) -> Option<Arc<str>> {
        let tokens = self.by_token.read();
        let entry = tokens.get(token)?;
        if entry.expiry_ms.load(Ordering::Relaxed) <= now_ms {
            return None;
        }
        entry.expiry_ms.store(self.expiry_after_use(now_ms), Ordering::Relaxed);
        Some(entry.user.clone())
    }

    /// Removes the tokens of a user.
    pub fn forget_user(&self, user: &str) {
        self.keep_users(|entry| entry != user);
    }

    /// Removes the tokens of users for which `is_kept` returns `false`.
    pub(crate) fn keep_users(&self, is_kept: impl Fn(&str) -> bool) {
        self.by_token.write().retain(|_, entry| is_kept(&entry.user));
    }

    /// Removes all tokens.
    pub fn clear(&self) {
        self.by_token.write().clear();
    }

    /// Removes expired tokens to free their memory. They are invalid anyway.
    pub fn reap(&self) {
        self.reap_at(self.now_ms());
    }

    fn reap_at(&self, now_ms: u64) {
        let is_expired = |entry: &TokenEntry| entry.expiry_ms.load(Ordering::Relaxed) <= now_ms;
        if self.by_token.read().values().any(is_expired) {
            self.by_token.write().retain(|_, entry| !is_expired(entry));
        }
    }

    fn expiry_after_use(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add(self.ttl_ms.load(Ordering::Relaxed))
    }

    fn now_ms(&self) -> u64 {
        milliseconds(self.start.elapsed())
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_sixteen_letters_and_an_index() {
        let prefix = SimpleTokens::random_prefix();
        assert_eq!(prefix.len(), LETTERS);
        assert!(prefix.bytes().all(|byte| byte.is_ascii_alphabetic()));
        assert_ne!(prefix, SimpleTokens::random_prefix());
        let token = SimpleTokens::default().assign("u", &prefix, 42);
        assert_eq!(token, format!("{prefix}.42"));
        assert_eq!(SimpleTokens::index(&token), Some(42));
    }

    #[test]
    fn a_malformed_token_has_no_index() {
        for text in
            ["", "a", "a.", "a.b", "a.+5", "a.-5", "a.0x5", "a.5.6", "a.99999999999999999999"]
        {
            assert_eq!(SimpleTokens::index(text), None, "{text:?}");
        }
        assert_eq!(SimpleTokens::index(".5"), Some(5));
    }

    #[test]
    fn only_the_exact_token_is_valid() {
        let tokens = SimpleTokens::default();
        let token = tokens.assign("u", "abcdefghijklmnop", 42);
        assert_eq!(tokens.user(&token).as_deref(), Some("u"));
        for other in ["abcdefghijklmnop", "abcdefghijklmnop.4", "abcdefghijklmnop.042", ".42", ""] {
            assert_eq!(tokens.user(other), None, "{other:?}");
        }
    }

    #[test]
    fn an_unused_token_expires() {
        let tokens = SimpleTokens::default();
        tokens.set_ttl(Duration::from_millis(100));
        let token = tokens.assign("u", "a", 1);
        let start = tokens.now_ms();
        assert!(tokens.user_at(&token, start + 50).is_some());
        tokens.reap_at(start + 149);
        assert!(tokens.user_at(&token, start + 149).is_some(), "used at 50, it lasts until 150");
        assert_eq!(tokens.user_at(&token, start + 249), None);
        assert_eq!(tokens.by_token.read().len(), 1);
        tokens.reap_at(start + 249);
        assert_eq!(tokens.by_token.read().len(), 0);
    }

    #[test]
    fn a_member_that_catches_up_ignores_tokens_of_other_members() {
        let tokens = SimpleTokens::default();
        let is_known = |index: u64| {
            tokens.assign_elsewhere("u", "a", index);
            tokens.user(&format!("a.{index}")).is_some()
        };
        assert!(is_known(1));
        tokens.fall_behind();
        assert!(!is_known(2));
        let own = tokens.assign("u", "a", 3);
        assert!(tokens.user(&own).is_some() && tokens.user("a.1").is_some());
        tokens.catch_up();
        assert!(is_known(4) && tokens.user("a.2").is_none());
    }

    #[test]
    fn only_the_tokens_of_a_changed_user_are_removed() {
        let tokens = SimpleTokens::default();
        let (mine, other) = (tokens.assign("u", "a", 1), tokens.assign("v", "b", 2));
        tokens.forget_user("u");
        assert_eq!(tokens.user(&mine), None);
        assert!(tokens.user(&other).is_some());
        tokens.clear();
        assert_eq!(tokens.user(&other), None);
    }

    #[test]
    fn debug_output_contains_no_token() {
        let tokens = SimpleTokens::default();
        tokens.assign("somebody", "abcdefghijklmnop", 42);
        assert_eq!(format!("{tokens:?}"), "SimpleTokens { held: 1 }");
    }
}
