//! Counts each call for its connection and its user.

use std::sync::{Arc, OnceLock};

use axum::http::Extensions;
use etcd_transport::{Connection, Usage, UserSlot};

/// A call whose token is yet to be checked. Checking it only for the count would double the cost of a JWT.
pub(crate) struct TokenCall {
    usage: Usage,
    user: OnceLock<UserSlot>,
}

impl TokenCall {
    /// Counts the call for the user that its token has proved, unless that is done.
    pub(crate) fn count_for(&self, user: &str) {
        self.user.get_or_init(|| self.usage.count_call(Some(user)));
    }
}

impl Drop for TokenCall {
    fn drop(&mut self) {
        self.user.get_or_init(|| self.usage.count_call(None));
    }
}

/// Counts a call at once, or with a token as soon as its user is known.
pub(crate) fn count_call(extensions: &mut Extensions, has_token: bool) {
    let Some(usage) = of_connection(extensions) else { return };
    if has_token {
        let call = TokenCall { usage: usage.clone(), user: OnceLock::new() };
        extensions.insert(Arc::new(call));
    } else {
        usage.count_call(None);
    }
}

/// The counters of a call's connection, and the user of its token.
pub(crate) fn of_call(extensions: &Extensions) -> Option<(&Usage, Option<UserSlot>)> {
    let user = extensions.get::<Arc<TokenCall>>().and_then(|call| call.user.get().copied());
    Some((of_connection(extensions)?, user))
}

/// The JSON gateway passes the counters on without the connection.
fn of_connection(extensions: &Extensions) -> Option<&Usage> {
    extensions.get().map_or_else(|| extensions.get(), Connection::usage)
}
