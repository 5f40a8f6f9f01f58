//! The metadata and the connection of a request, which identify its caller.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http;
use etcd_auth::{Identity, Refusal, Store};
use etcd_grpc::deadline::Deadline;
use etcd_grpc::header_lookup::find_header;
use etcd_namespace::Keyed;
use etcd_proto::historypb::Author;
use etcd_spans::{Attribute, Request as TracedRequest, Step};
use etcd_transport::{Connection, CountedWatcher, Remote, TlsInfo};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Extensions, Request};

use crate::Limits;
use crate::audit::audited_call::AuditedCall;
use crate::call::scope::Scope;
use crate::call::usage::{self, TokenCall};

/// The metadata with the token of gRPC clients.
const TOKEN: &str = "token";
/// The metadata with the token of HTTP clients, and of requests that members forward.
pub(crate) const AUTHORIZATION: &str = "authorization";
/// The prefix that a token may have.
const BEARER: &str = "Bearer ";
/// The metadata that only requests from the JSON gateway have.
const GATEWAY_ACCEPT: &str = "grpcgateway-accept";
/// The most bytes of a name in an author. Authors do not count against the quota.
const AUTHOR_NAME_BYTES: usize = 256;

/// Whether a request has a token, valid or not.
pub(crate) fn has_token(headers: &http::HeaderMap) -> bool {
    [TOKEN, AUTHORIZATION].into_iter().any(|name| find_header(headers, name).is_some())
}

/// A request without its message. It is not `Debug`, since it has the token.
#[derive(Clone)]
pub(crate) struct Caller {
    metadata: MetadataMap,
    extensions: Extensions,
    /// Invariant: it is that in `extensions`, which pass it through a request of tonic.
    scope: Option<Arc<Scope>>,
    /// Whether the member makes this request itself for the caller, so that nothing is translated.
    has_real_keys: bool,
}

/// The identity in the caller's JWT.
#[derive(Clone)]
struct VerifiedJwt(Identity);

impl Caller {
    fn new(metadata: MetadataMap, extensions: Extensions) -> Caller {
        Caller { scope: extensions.get().cloned(), metadata, extensions, has_real_keys: false }
    }

    /// Separates a request into its caller and its message.
    pub(crate) fn split<T>(request: Request<T>) -> (Caller, T) {
        let (metadata, extensions, message) = request.into_parts();
        (Caller::new(metadata, extensions), message)
    }

    /// The caller of a request that another member forwards. Only the token identifies it: the
    /// connection, with its certificate, is the other member's.
    pub(crate) fn forwarded(token: Option<MetadataValue<Ascii>>) -> Caller {
        let mut metadata = MetadataMap::new();
        if let Some(token) = token {
            metadata.insert(AUTHORIZATION, token);
        }
        Caller::new(metadata, Extensions::new())
    }

    /// Takes the headers and extensions of a request whose body has been read.
    pub(crate) fn of<B>(request: &mut http::Request<B>) -> Caller {
        let metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
        Caller::new(metadata, std::mem::take(request.extensions_mut()))
    }

    /// The reverse of [`Caller::of`].
    pub(crate) fn put_back<B>(self, request: &mut http::Request<B>) {
        *request.headers_mut() = self.metadata.into_headers();
        *request.extensions_mut() = self.extensions;
    }

    /// Copies what identifies the caller of a request that is yet to be served.
    pub(crate) fn peek<B>(request: &http::Request<B>) -> Caller {
        let mut headers = http::HeaderMap::new();
        for name in [TOKEN, AUTHORIZATION, GATEWAY_ACCEPT] {
            if let Some(value) = request.headers().get(name) {
                headers.insert(name, value.clone());
            }
        }
        let mut extensions = Extensions::new();
        if let Some(connection) = request.extensions().get::<Connection>() {
            extensions.insert(connection.clone());
        } else if let Some(tls) = request.extensions().get::<Arc<TlsInfo>>() {
            extensions.insert(Arc::clone(tls));
        }
        Caller::new(MetadataMap::from_headers(headers), extensions)
    }

    /// Translates the call for a keyspace.
    pub(crate) fn enter(&mut self, scope: Scope) {
        let scope = Arc::new(scope);
        self.extensions.insert(Arc::clone(&scope));
        self.scope = Some(scope);
    }

    /// The same caller, for requests that this member makes from one that is translated already.
    pub(crate) fn with_real_keys(self) -> Caller {
        Caller { has_real_keys: true, ..self }
    }

    /// The keyspace for which the call is translated.
    pub(crate) fn scope(&self) -> Option<&Arc<Scope>> {
        self.scope.as_ref()
    }

    /// The keyspace whose prefix is added to this request, and cut from its response.
    pub(crate) fn cut(&self) -> Option<&Arc<Scope>> {
        self.scope().filter(|_| !self.has_real_keys)
    }

    /// Gives a request its real keys.
    pub(crate) fn translate(&self, request: &mut impl Keyed) {
        if let Some(scope) = self.cut() {
            scope.translate(request);
        }
    }

    /// Checks that the user still has the keyspace of this call, or still none, and that it has been open throughout.
    pub(crate) fn check_keyspace(&self, store: &Store, identity: &Identity) -> Result<(), Refusal> {
        store.check_keyspace(identity)?;
        self.scope().map_or(Ok(()), |scope| scope.check_epoch(store))
    }

    /// Saves this call a second verification of its token.
    pub(crate) fn note_verified_jwt(&mut self, identity: Identity) {
        self.extensions.insert(VerifiedJwt(identity));
    }

    pub(crate) fn verified_jwt(&self) -> Option<Identity> {
        self.extensions.get().map(|VerifiedJwt(identity)| identity.clone())
    }

    pub(crate) fn metadata(&self) -> &MetadataMap {
        &self.metadata
    }

    /// The trace of the request, if it is traced.
    pub(crate) fn traced(&self) -> Option<&TracedRequest> {
        self.extensions.get()
    }

    /// Calls `note` if there is an audit log.
    pub(crate) fn audit(&self, note: impl FnOnce(&AuditedCall)) {
        if let Some(call) = self.extensions.get::<Arc<AuditedCall>>() {
            note(call);
        }
    }

    /// Counts the call for the user that its token has proved.
    pub(crate) fn count_for(&self, user: &str) {
        if let Some(call) = self.extensions.get::<Arc<TokenCall>>() {
            call.count_for(user);
        }
    }

    /// Counts a lease that the caller was granted.
    pub(crate) fn count_lease(&self) {
        if let Some((usage, user)) = usage::of_call(&self.extensions) {
            usage.count_lease(user);
        }
    }

    /// Counts a watcher of the caller until the result is dropped.
    pub(crate) fn count_watcher(&self) -> Option<CountedWatcher> {
        usage::of_call(&self.extensions).map(|(usage, user)| usage.count_watcher(user))
    }

    /// The connection that the request came over; `None` for one from the JSON gateway.
    pub(crate) fn connection(&self) -> Option<&Connection> {
        self.extensions.get::<Connection>()
    }

    /// The address of the client, also for a request from the JSON gateway.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        let remote = self.connection().map(|connection| &connection.remote);
        remote.or_else(|| self.extensions.get::<Remote>())?.socket_address()
    }

    /// [`Caller::address`] as text; empty if there is none.
    pub(crate) fn address_text(&self) -> String {
        match self.connection() {
            Some(connection) => connection.address().to_owned(),
            None => self.address().map(|address| address.to_string()).unwrap_or_default(),
        }
    }

    /// The first token, valid or not. A token that is not text is returned as an empty string,
    /// which is invalid.
    pub(crate) fn token(&self) -> Option<&str> {
        let find = |name| find_header(self.metadata.as_ref(), name);
        let value = find(TOKEN).or_else(|| find(AUTHORIZATION))?;
        let token = value.to_str().unwrap_or_default();
        Some(token.strip_prefix(BEARER).unwrap_or(token))
    }

    /// The common name that a request counts against, also over JSON. It must not grant a right.
    pub(crate) fn accounted_name(&self) -> Option<&str> {
        self.tls()?.common_name.as_deref()
    }

    /// Whether the client has presented a trusted certificate, also over JSON.
    pub(crate) fn has_certificate(&self) -> bool {
        self.tls().is_some_and(|tls| tls.has_certificate)
    }

    fn tls(&self) -> Option<&Arc<TlsInfo>> {
        match self.connection() {
            Some(connection) => connection.tls.as_ref(),
            None => self.extensions.get(),
        }
    }

    /// The common name of the client's certificate, or an empty string if the certificate has none.
    /// `None` for requests from a JSON gateway, whose certificate is not the client's.
    pub(crate) fn certificate_name(&self) -> Option<&str> {
        if find_header(self.metadata.as_ref(), GATEWAY_ACCEPT).is_some() {
            return None;
        }
        let tls = self.connection()?.tls.as_ref()?;
        tls.has_certificate.then(|| tls.common_name.as_deref().unwrap_or_default())
    }

    /// The caller as the author of a revision.
    pub(crate) fn author(&self, user: &str) -> Author {
        let cut = |name: &str| name[..name.floor_char_boundary(AUTHOR_NAME_BYTES)].to_owned();
        let certificate = cut(self.accounted_name().unwrap_or_default());
        Author { user: cut(user), certificate, address: self.address_text(), ..Author::default() }
    }

    /// Begins a step of a traced request. It ends when it is dropped.
    pub(crate) fn step(
        &self,
        name: &'static str,
        attributes: impl FnOnce() -> Vec<Attribute>,
    ) -> Option<Step> {
        Some(self.traced()?.step(name, attributes()))
    }

    /// The deadline of a step of the request that begins now.
    pub(crate) fn deadline(&self, limits: &Limits) -> Deadline {
        Deadline::of(&self.metadata, limits.request_timeout)
    }

    /// The reverse of [`Caller::split`].
    pub(crate) fn join<T>(self, message: T) -> Request<T> {
        Request::from_parts(self.metadata, self.extensions, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(metadata: &[(&'static str, &str)]) -> Option<String> {
        let mut request = Request::new(());
        for (key, value) in metadata {
            request.metadata_mut().append(*key, value.parse().expect("ASCII"));
        }
        Caller::split(request).0.token().map(str::to_owned)
    }

    #[test]
    fn the_first_token_counts_and_token_comes_before_authorization() {
        assert_eq!(token(&[]), None);
        assert_eq!(token(&[("token", "a"), ("token", "b")]).as_deref(), Some("a"));
        assert_eq!(token(&[("authorization", "a"), ("token", "b")]).as_deref(), Some("b"));
        assert_eq!(token(&[("authorization", "a")]).as_deref(), Some("a"));
        assert_eq!(token(&[("token", "")]).as_deref(), Some(""));
    }

    #[test]
    fn a_peek_finds_the_token_and_leaves_it_in_the_request() {
        for name in [TOKEN, AUTHORIZATION] {
            let mut request = http::Request::builder().header(name, "a").body(()).expect("valid");
            assert_eq!(Caller::peek(&request).token(), Some("a"));
            assert_eq!(Caller::of(&mut request).token(), Some("a"));
        }
    }

    #[test]
    fn a_token_may_have_the_prefix_bearer() {
        assert_eq!(token(&[("authorization", "Bearer a")]).as_deref(), Some("a"));
        assert_eq!(token(&[("token", "Bearer a")]).as_deref(), Some("a"));
        assert_eq!(token(&[("token", "bearer a")]).as_deref(), Some("bearer a"));
        assert_eq!(token(&[("token", "Bearer Bearer a")]).as_deref(), Some("Bearer a"));
    }

    #[test]
    fn a_token_that_is_not_text_is_an_empty_one() {
        let mut request = Request::new(());
        let value = tonic::metadata::MetadataValue::try_from(&b"\xffa"[..]).expect("opaque");
        request.metadata_mut().insert("token", value);
        assert_eq!(Caller::split(request).0.token(), Some(""));
    }
}
