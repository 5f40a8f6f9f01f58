//! HTTP access control: CORS and the host whitelist. They matter because browsers send requests on
//! behalf of any web page.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use etcd_apply::Views;
use etcd_transport::{Connection, TlsInfo};
use futures_util::future::BoxFuture;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    CONTENT_TYPE, HOST, ORIGIN,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use std::sync::Arc;

use crate::gateway::has_credentials;
use crate::http_methods::text;

const WILDCARD: &str = "*";

/// The error for a gateway request with a common name; see [`Access::refusing_names`]. The hint is etcd's text.
/// The message is that for any request without a user, after which clients such as Patroni log in.
const COMMON_NAME_IGNORED: &str = concat!(
    r#"{"code":3,"message":"etcdserver: user name is empty","hint":"CommonName of client sending "#,
    r#"a request against gateway will be ignored and not used as expected"}"#
);

/// What a page says in the place of the names that a caller may not see.
pub(crate) const NAMES_HIDDEN: &str = "Only root sees users, addresses and keys: use its certificate, or send its \
    token in the header Authorization. While authentication is off, use a client's certificate.\n";

const METHODS: HeaderValue = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
const HEADERS: HeaderValue = HeaderValue::from_static("accept, content-type, authorization");

/// Tells whether a request may see other users' names, keys and prefixes.
type AdminCheck = Arc<dyn Fn(&Request) -> BoxFuture<'static, bool> + Send + Sync>;

/// The access rules for HTTP requests on the client listeners. Cheap to clone.
#[derive(Clone)]
pub struct Access {
    origins: Arc<[String]>,
    hosts: Arc<[String]>,
    /// Used to check whether authentication is enabled; `None` unless certificates identify users.
    views: Option<Views>,
    admin_check: Option<AdminCheck>,
}

impl Access {
    /// Allows these CORS origins (`--cors`) and, on connections without TLS, these hosts
    /// (`--host-whitelist`). `*` allows all, and so does an empty list of hosts.
    pub fn new(origins: &[String], hosts: &[String]) -> Access {
        Access { origins: origins.into(), hosts: hosts.into(), views: None, admin_check: None }
    }

    /// While authentication is enabled, rejects gateway requests that have neither a password nor a token, but a
    /// certificate with a common name. The gateway ignores that name, and the client seems to rely on it.
    #[must_use]
    pub fn refusing_names(self, views: Views) -> Access {
        Access { views: Some(views), ..self }
    }

    /// Sets what tells whether a request may see the names, addresses, keys and prefixes on the debug pages and in
    /// `/metrics`. Without this check, everybody may while authentication is off, and otherwise nobody.
    #[must_use]
    pub fn with_admin_check(
        self,
        check: impl Fn(&Request) -> BoxFuture<'static, bool> + Send + Sync + 'static,
    ) -> Access {
        Access { admin_check: Some(Arc::new(check)), ..self }
    }

    pub(crate) fn may_see_names(
        &self,
        views: &Views,
        request: &Request,
    ) -> BoxFuture<'static, bool> {
        match &self.admin_check {
            Some(check) => check(request),
            None => Box::pin(std::future::ready(!views.auth.is_enabled())),
        }
    }

    fn rejects_common_name(&self, tls: &TlsInfo, request: &Request) -> bool {
        let has_name = tls.common_name.as_ref().is_some_and(|name| !name.is_empty());
        let path = request.uri().path();
        let method = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
        // A browser's preflight never has credentials.
        has_name
            && request.method() != Method::OPTIONS
            && method.is_some_and(|method| !has_credentials(method, request.headers()))
            && self.views.as_ref().is_some_and(|views| views.auth.is_enabled())
    }

    fn allows_host(&self, host: &str) -> bool {
        self.hosts.is_empty()
            || self.hosts.iter().any(|allowed| allowed == WILDCARD || allowed == host)
    }

    /// The value of `Access-Control-Allow-Origin`; `None` if the request's origin is not allowed.
    fn origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if self.origins.iter().any(|allowed| allowed == WILDCARD) {
            return Some(HeaderValue::from_static(WILDCARD));
        }
        let origin = headers.get(ORIGIN)?;
        self.origins
            .iter()
            .any(|allowed| allowed.as_bytes() == origin.as_bytes())
            .then(|| origin.clone())
    }
}

/// Middleware that enforces the access rules on every path of the client listeners.
pub(crate) async fn check(State(access): State<Access>, request: Request, next: Next) -> Response {
    let connection = request.extensions().get::<Connection>();
    match connection.and_then(|connection| connection.tls.as_ref()) {
        None => {
            let host = host(&request);
            if !access.allows_host(host) {
                tracing::warn!(host, "rejected an HTTP request of a host not in --host-whitelist");
                return text(StatusCode::MISDIRECTED_REQUEST, host_error(host));
            }
        }
        Some(tls) if access.rejects_common_name(tls, &request) => {
            let json = [(CONTENT_TYPE, "application/json")];
            return (StatusCode::BAD_REQUEST, json, COMMON_NAME_IGNORED).into_response();
        }
        Some(_) => {}
    }
    let origin = access.origin(request.headers());
    let mut response = match *request.method() {
        Method::OPTIONS => StatusCode::OK.into_response(),
        _ => next.run(request).await,
    };
    if let Some(origin) = origin {
        let headers = response.headers_mut();
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
    }
    response
}

/// The host of a request, from the `Host` header or the URI, without the port.
fn host(request: &Request) -> &str {
    let named = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    let host = named.or_else(|| request.uri().authority().map(http::uri::Authority::as_str));
    let host = host.unwrap_or_default();
    match host.rsplit_once(':') {
        Some((name, _)) if name.starts_with('[') && name.ends_with(']') => &name[1..name.len() - 1],
        Some((name, _)) if !name.contains([':', '[', ']']) => name,
        _ => host,
    }
}

fn host_error(host: &str) -> String {
    format!(
        "This member does not answer over plain HTTP to the host name {host:?}, because a web \
         page could make a browser reach it under a name that the page controls (DNS rebinding, \
         CVE-2018-5702).\n\nEither let it serve HTTPS, where every name is allowed, or add the \
         name: --host-whitelist={host}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::body::Body;
    use tower::ServiceExt;

    #[track_caller]
    fn check_host(header: &'static str, expected: &str) {
        let request = Request::builder().header(HOST, header).body(Body::empty()).expect("valid");
        assert_eq!(host(&request), expected);
    }

    #[test]
    fn the_port_is_stripped_from_the_host() {
        check_host("here", "here");
        check_host("here:2379", "here");
        check_host("[::1]:2379", "::1");
        check_host("[::1]", "[::1]");
        check_host("::1", "::1");
        check_host("[here", "[here");
        check_host("", "");
        let request = Request::builder().uri("http://there:1/x").body(Body::empty());
        assert_eq!(host(&request.expect("valid")), "there");
    }

    /// Sends a request, and returns the status and the allowed origin.
    async fn send(access: &Access, method: Method, host: &str, origin: &str) -> (u16, String) {
        let layer = axum::middleware::from_fn_with_state(access.clone(), check);
        let routes = Router::new().fallback(async || StatusCode::NOT_FOUND).layer(layer);
        let request = Request::builder().method(method).header(HOST, host).header(ORIGIN, origin);
        let request = request.body(Body::empty()).expect("valid");
        let response = routes.oneshot(request).await.expect("it cannot fail");
        let allowed = response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN);
        let allowed = allowed.map(|origin| origin.to_str().expect("text").to_owned());
        (response.status().as_u16(), allowed.unwrap_or_default())
    }

    #[tokio::test]
    async fn other_hosts_are_rejected_and_other_origins_get_no_cors_header() {
        let (page, other) = ("http://page:80", "http://other:80");
        let some = Access::new(&[page.to_owned()], &["here".to_owned()]);
        let allowed = |status, origin: &str| (status, origin.to_owned());
        assert_eq!(send(&some, Method::GET, "here:1", page).await, allowed(404, page));
        assert_eq!(send(&some, Method::OPTIONS, "here", page).await, allowed(200, page));
        assert_eq!(send(&some, Method::OPTIONS, "here", other).await, allowed(200, ""));
        assert_eq!(send(&some, Method::OPTIONS, "HERE", page).await, allowed(421, ""));
        for hosts in [vec![], vec!["here".to_owned(), "*".to_owned()]] {
            let all = Access::new(&["*".to_owned()], &hosts);
            assert_eq!(send(&all, Method::GET, "there", other).await, allowed(404, "*"));
        }
    }
}
