//! Logs where failed logins, invalid tokens and changes of users and roles come from. Only the
//! member that a client calls knows its address.

use aws_lc_rs::digest::{SHA256, digest};
use etcd_budget::Client;

use crate::Error;
use crate::call::caller::Caller;

/// Anyone can send a name as long as a request.
const MAX_NAME_CHARS: usize = 256;
/// The log identifies a token by this many bytes of its hash, as in etcd.
const FINGERPRINT_BYTES: usize = 6;

/// The log line of a change. It is written on drop, because the change takes effect even if its
/// client cancels the call.
pub(crate) struct ChangeLine<'m> {
    method: &'m str,
    client: Client,
    pub(crate) error: Option<String>,
}

impl ChangeLine<'_> {
    pub(crate) fn new(method: &str, client: Client) -> ChangeLine<'_> {
        ChangeLine { method, client, error: Some("canceled; it may still be applied".to_owned()) }
    }
}

impl Drop for ChangeLine<'_> {
    fn drop(&mut self) {
        let (method, requested_by) = (self.method, self.client.user.as_str());
        let remote = self.client.address.map(|address| address.to_string());
        match self.error.as_deref() {
            None => tracing::info!(method, requested_by, remote, "served an auth change"),
            Some(error) => tracing::warn!(
                method,
                requested_by,
                remote,
                error,
                "failed to serve an auth change"
            ),
        }
    }
}

pub(crate) fn failed_login(caller: &Caller, user: &str, error: &Error) {
    // Clients with a password try it whether or not authentication is enabled.
    if !matches!(error, Error::AuthNotEnabled | Error::Stopped) {
        tracing::warn!(
            user = shortened(user), remote = remote(caller), %error,
            "invalid authentication was requested"
        );
    }
}

pub(crate) fn wrong_password(caller: &Caller, user: &str) {
    tracing::info!(user_name = shortened(user), remote = remote(caller), "invalid password");
}

#[cold]
pub(crate) fn refused_token(caller: &Caller, token: &str, error: &Error) {
    if matches!(error, Error::InvalidAuthToken) {
        let hash = digest(&SHA256, token.as_bytes());
        let hash = &hash.as_ref()[..FINGERPRINT_BYTES];
        let token_fingerprint: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        tracing::warn!(token_fingerprint, remote = remote(caller), "invalid auth token");
    }
}

fn shortened(name: &str) -> String {
    name.chars().take(MAX_NAME_CHARS).collect()
}

fn remote(caller: &Caller) -> Option<String> {
    caller.address().map(|address| address.to_string())
}
