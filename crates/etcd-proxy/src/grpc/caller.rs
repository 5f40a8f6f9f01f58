//! The metadata of a client's call that members get to see.

use http::{HeaderMap, HeaderValue, Request, header};
use tonic::body::Body;

const TOKEN: &str = "token";
const REQUIRE_LEADER: &str = "hasleader";

/// Whom the proxy makes a call for. The default is the proxy itself, which is no user.
///
/// Invariant: no other metadata is forwarded. So a member treats equal callers alike, and they may
/// share its responses. It is not `Debug`, since it has the token.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Caller {
    token: Option<HeaderValue>,
    pub(crate) requires_leader: bool,
}

impl Caller {
    pub(crate) fn of(headers: &HeaderMap) -> Caller {
        let token = headers.get(TOKEN).or_else(|| headers.get(header::AUTHORIZATION)).cloned();
        let requires_leader = headers.get(REQUIRE_LEADER).is_some_and(|value| value == "true");
        Caller { token, requires_leader }
    }

    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    pub(crate) fn token_bytes(&self) -> usize {
        self.token.as_ref().map_or(0, HeaderValue::len)
    }

    /// A call of one of the API's methods.
    pub(crate) fn request(&self, path: &str, body: Body) -> Request<Body> {
        let mut request = Request::post(path)
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers");
        if let Some(mut token) = self.token.clone() {
            // Keeps it out of the header table, which the calls of all users share (RFC 7541, 7.1).
            token.set_sensitive(true);
            request = request.header(TOKEN, token);
        }
        if self.requires_leader {
            request = request.header(REQUIRE_LEADER, "true");
        }
        request.body(body).expect("the path is that of a method")
    }
}
