//! URLs of listeners and members: `http`, `https`, `unix` and `unixs`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use etcd_url::{Address as Endpoint, Url};

use crate::Error;

/// Whether the URL's scheme uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Security {
    Plain,
    Tls,
}

/// A parsed URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// The URL as it was written.
    pub(crate) url: Arc<str>,
    pub(crate) security: Security,
    pub(crate) endpoint: Endpoint,
}

impl Address {
    /// Parses a URL to listen on or to dial. A user, a query and a fragment are ignored.
    pub(crate) fn parse(text: &str) -> Result<Address, Error> {
        use etcd_url::{Error as UrlError, SyntaxError};
        let refuse = |error: UrlError| Error::Url(error.to_string());
        let explain = |error| match error {
            UrlError::Syntax {
                reason:
                    SyntaxError::HostCharacter(_) | SyntaxError::MissingBracket | SyntaxError::Port(_),
                ..
            } => refuse(UrlError::HostAndPort(text.to_owned())),
            error => refuse(error),
        };
        let url = Url::parse(text).map_err(explain)?;
        let security = if url.scheme.is_tls() { Security::Tls } else { Security::Plain };
        let endpoint = url.address().map_err(explain)?;
        if matches!(&endpoint, Endpoint::Unix(path) if path.as_os_str().is_empty()) {
            return Err(Error::Url(format!("URL must name a socket file: {text}")));
        }
        Ok(Address { url: text.into(), security, endpoint })
    }

    /// The socket address to bind, for a URL that is not a socket file.
    ///
    /// Only an IP address or `localhost` can be bound (etcd's rule for listen URLs); `localhost`
    /// is 127.0.0.1, the one address etcd binds for it.
    pub(crate) fn to_bind(&self) -> Result<Option<SocketAddr>, Error> {
        let Endpoint::Tcp { host, port } = &self.endpoint else { return Ok(None) };
        let ip = match host.parse() {
            Ok(ip) => ip,
            Err(_) if host.eq_ignore_ascii_case("localhost") => IpAddr::V4(Ipv4Addr::LOCALHOST),
            Err(_) => {
                return Err(Error::Url(format!("expected IP in URL for binding ({})", self.url)));
            }
        };
        Ok(Some(SocketAddr::new(ip, *port)))
    }

    /// The value of a request's `Host` or `:authority` for this URL.
    pub(crate) fn authority(&self) -> String {
        match &self.endpoint {
            Endpoint::Tcp { host, port } if host.contains(':') => {
                format!("[{}]:{port}", self.server_name())
            }
            Endpoint::Tcp { host, port } => format!("{host}:{port}"),
            Endpoint::Unix(_) => "localhost".to_owned(),
        }
    }

    /// The name of a socket file, without its directory and without a `:port`.
    pub(crate) fn socket_name(&self) -> Option<&str> {
        let Endpoint::Unix(file) = &self.endpoint else { return None };
        file.file_name()?.to_str()?.split(':').next()
    }

    /// The name a server's certificate must be valid for.
    pub(crate) fn server_name(&self) -> &str {
        match &self.endpoint {
            Endpoint::Tcp { host, .. } => {
                host.split_once('%').map_or(host, |(address, _zone)| address)
            }
            Endpoint::Unix(_) => "localhost",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(url: &str) -> String {
        match Address::parse(url) {
            Ok(address) => format!("{:?} {:?}", address.security, address.endpoint),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_four_schemes_are_read() {
        assert_eq!(endpoint("http://a.b:1"), r#"Plain Tcp { host: "a.b", port: 1 }"#);
        assert_eq!(endpoint("https://[::1]:2"), r#"Tls Tcp { host: "::1", port: 2 }"#);
        assert_eq!(endpoint("unix:///run/e.sock"), r#"Plain Unix("/run/e.sock")"#);
        assert_eq!(endpoint("unixs://e.sock:0"), r#"Tls Unix("e.sock:0")"#);
        assert_eq!(endpoint("unix:/run/e.sock"), r#"Plain Unix("/run/e.sock")"#);
    }

    #[test]
    fn other_urls_are_refused_with_a_reason() {
        assert_eq!(
            endpoint("ftp://a:1"),
            "URL scheme must be http, https, unix, or unixs: ftp://a:1"
        );
        assert_eq!(endpoint("http://a:1/"), "URL must not contain a path: http://a:1/");
        for url in ["http://a", "http://a:b", "http://::1:2", "http://a:70000"] {
            assert_eq!(
                endpoint(url),
                format!("URL address does not have the form \"host:port\": {url}")
            );
        }
    }

    #[test]
    fn only_ip_addresses_and_localhost_can_be_bound() {
        let bind = |url: &str| Address::parse(url).expect("a good URL").to_bind();
        assert_eq!(bind("http://localhost:7").expect("binds"), "127.0.0.1:7".parse().ok());
        assert_eq!(bind("http://[::]:7").expect("binds"), "[::]:7".parse().ok());
        assert_eq!(bind("unix://x").expect("binds"), None);
        assert_eq!(
            bind("http://example.com:7").expect_err("a name").to_string(),
            "expected IP in URL for binding (http://example.com:7)"
        );
    }

    #[test]
    fn a_zone_is_decoded_and_used_only_to_connect() {
        let url = "https://[fe80::1%25eth0]:2";
        assert_eq!(endpoint(url), r#"Tls Tcp { host: "fe80::1%eth0", port: 2 }"#);
        let address = Address::parse(url).expect("a good URL");
        assert_eq!((&*address.authority(), address.server_name()), ("[fe80::1]:2", "fe80::1"));
    }

    #[test]
    fn an_ipv6_host_keeps_its_brackets_in_the_authority() {
        let address = Address::parse("https://[::1]:2").expect("a good URL");
        assert_eq!(address.authority(), "[::1]:2");
        assert_eq!(address.server_name(), "::1");
    }
}
