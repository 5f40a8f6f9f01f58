//! Parses and checks the URLs that members listen on and advertise.
//!
//! [`Url::parse`] accepts what etcd accepts, and an [`Error`] has etcd's text.
//!
//! Never in this crate: resolving names, opening sockets.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;

use std::fmt;
use std::path::PathBuf;

pub use error::{Error, SyntaxError};

/// The protocol of a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Scheme {
    /// TCP without TLS.
    Http,
    /// TCP with TLS.
    Https,
    /// A Unix socket without TLS.
    Unix,
    /// A Unix socket with TLS.
    Unixs,
}

/// A URL that a member may listen on or advertise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Url<'t> {
    /// The protocol.
    pub scheme: Scheme,
    /// The user, host and port as written; empty for a URL without `//`.
    pub authority: &'t str,
    /// The text after the authority, from its `/`, `?` or `#`. For a URL without `//` the text
    /// after the scheme's colon.
    pub rest: &'t str,
    has_authority: bool,
}

/// Where to listen or dial.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Address {
    /// A host and a port. An IPv6 address has no brackets, and its zone is decoded: `fe80::1%eth0`.
    Tcp {
        /// A name, an IPv4 or an IPv6 address; empty in a URL such as `http://:2379`.
        host: String,
        /// The port; 0 where the URL ends in a bare colon.
        port: u16,
    },
    /// The path of a Unix socket. `unix://host:1` is the file `host:1` in the working directory.
    Unix(PathBuf),
}

impl Scheme {
    /// Whether connections use TLS.
    pub fn is_tls(self) -> bool {
        matches!(self, Scheme::Https | Scheme::Unixs)
    }

    /// Whether the URL names a socket file.
    pub fn is_unix(self) -> bool {
        matches!(self, Scheme::Unix | Scheme::Unixs)
    }

    /// The scheme in lowercase.
    pub fn as_str(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
            Scheme::Unix => "unix",
            Scheme::Unixs => "unixs",
        }
    }

    fn parse(text: &str) -> Option<Scheme> {
        let all = [Scheme::Http, Scheme::Https, Scheme::Unix, Scheme::Unixs];
        all.into_iter().find(|scheme| scheme.as_str().eq_ignore_ascii_case(text))
    }
}

impl<'t> Url<'t> {
    /// Parses a URL without surrounding spaces.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn parse(text: &'t str) -> Result<Url<'t>, Error> {
        let syntax = |reason| Error::Syntax { url: text.to_owned(), reason };
        if text.bytes().take_while(|byte| *byte != b'#').any(|byte| byte.is_ascii_control()) {
            return Err(syntax(SyntaxError::ControlCharacter));
        }
        let (scheme, after) = split_scheme(text).map_err(syntax)?;
        let scheme = Scheme::parse(scheme).ok_or_else(|| Error::Scheme(text.to_owned()))?;
        let url = match after.strip_prefix("//") {
            None => Url { scheme, authority: "", rest: after, has_authority: false },
            Some(after) => {
                let end = after.find(['/', '?', '#']).unwrap_or(after.len());
                let (authority, rest) = after.split_at(end);
                Url { scheme, authority, rest, has_authority: true }
            }
        };
        if !scheme.is_unix() {
            check_host(url.host_text()).map_err(syntax)?;
            if url.host_and_port().is_none() {
                return Err(Error::HostAndPort(text.to_owned()));
            }
            if url.rest.starts_with('/') {
                return Err(Error::Path(text.to_owned()));
            }
        }
        Ok(url)
    }

    /// The host (an IPv6 address without its brackets) and the port, which may be empty. `None` if
    /// the authority has another form, which is possible only for a Unix socket.
    pub fn host_and_port(&self) -> Option<(&'t str, &'t str)> {
        let (host, port) = self.host_text().rsplit_once(':')?;
        let bare = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        (!bare.contains(['[', ']']) && !port.contains(['[', ']'])).then_some((bare, port))
    }

    /// Where to listen or dial. A user, a query and a fragment are ignored.
    ///
    /// # Errors
    /// The port is too large. etcd lets a member advertise such a URL.
    pub fn address(&self) -> Result<Address, Error> {
        let Some((host, port)) = self.host_and_port().filter(|_| !self.scheme.is_unix()) else {
            let path = self.rest.split(['?', '#']).next().unwrap_or_default();
            return Ok(Address::Unix(PathBuf::from([self.authority, path].concat())));
        };
        let reason = SyntaxError::Port(format!(":{port}"));
        let port = if port.is_empty() { Ok(0) } else { port.parse() };
        let port = port.map_err(|_| Error::Syntax { url: self.to_string(), reason })?;
        Ok(Address::Tcp { host: host.replacen("%25", "%", 1), port })
    }

    /// The authority without the user.
    fn host_text(&self) -> &'t str {
        self.authority.rsplit_once('@').map_or(self.authority, |(_, host)| host)
    }
}

/// The text as it was written, with the scheme in lowercase and the fragment escaped.
impl fmt::Display for Url<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slashes = if self.has_authority { "//" } else { "" };
        let (rest, fragment) = self.rest.split_once('#').unwrap_or((self.rest, ""));
        write!(f, "{}:{slashes}{}{rest}", self.scheme.as_str(), self.authority)?;
        if fragment.is_empty() { Ok(()) } else { write_fragment(f, fragment) }
    }
}

/// Escapes a fragment as etcd does before it hashes a member id. systemd makes a fragment of a
/// comment after a quoted URL.
fn write_fragment(f: &mut fmt::Formatter<'_>, fragment: &str) -> fmt::Result {
    let is_plain =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=?@!()*%".contains(&byte);
    let is_escaped = fragment.bytes().all(|byte| is_plain(byte) || b"'[]".contains(&byte));
    f.write_str("#")?;
    fragment.bytes().try_for_each(|byte| match is_escaped || is_plain(byte) {
        true => write!(f, "{}", char::from(byte)),
        false => write!(f, "%{byte:02X}"),
    })
}

/// The scheme, which is empty if the text has none, and the text after its colon.
fn split_scheme(text: &str) -> Result<(&str, &str), SyntaxError> {
    let is_scheme_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    match text.split_once(':') {
        Some(("", _)) => Err(SyntaxError::MissingScheme),
        Some((scheme, after))
            if scheme.starts_with(|first: char| first.is_ascii_alphabetic())
                && scheme.bytes().all(is_scheme_byte) =>
        {
            Ok((scheme, after))
        }
        // Without a scheme the text is a path.
        _ => match text.split(['/', '?', '#']).next() {
            Some(segment) if segment.contains(':') => Err(SyntaxError::ColonInPath),
            _ => Ok(("", text)),
        },
    }
}

/// Checks the characters of a host, and that its port is a number.
fn check_host(host: &str) -> Result<(), SyntaxError> {
    let is_allowed = |c: char| {
        !c.is_ascii() || c.is_ascii_alphanumeric() || "-_.~!$&'()*+,;=:[]<>\"%".contains(c)
    };
    if let Some(wrong) = host.chars().find(|&c| !is_allowed(c)) {
        return Err(SyntaxError::HostCharacter(wrong.to_string()));
    }
    let port = match host.strip_prefix('[') {
        Some(inner) => inner.rsplit_once(']').ok_or(SyntaxError::MissingBracket)?.1,
        None => host.rfind(':').map_or("", |colon| &host[colon..]),
    };
    let digits = port.strip_prefix(':').unwrap_or(port);
    let is_port = port.is_empty() || port.starts_with(':');
    match is_port && digits.bytes().all(|byte| byte.is_ascii_digit()) {
        true => Ok(()),
        false => Err(SyntaxError::Port(port.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    #[track_caller]
    fn check(text: &str, expect: &Expect) {
        let shown = match Url::parse(text) {
            Ok(url) => url.to_string(),
            Err(error) => format!("error: {error}"),
        };
        expect.assert_eq(&shown);
    }

    #[test]
    fn a_valid_url_keeps_its_text() {
        check("http://127.0.0.1:2380", &expect!["http://127.0.0.1:2380"]);
        check("HTTPS://Host:443", &expect!["https://Host:443"]);
        check("http://[::1]:2380", &expect!["http://[::1]:2380"]);
        check("http://localhost:80", &expect!["http://localhost:80"]);
        check("http://a:", &expect!["http://a:"]);
        check("unix:///run/etcd.sock", &expect!["unix:///run/etcd.sock"]);
        check("unix://localhost:2380", &expect!["unix://localhost:2380"]);
        check("unixs:relative", &expect!["unixs:relative"]);
    }

    #[test]
    fn an_invalid_url_is_refused_with_etcds_text() {
        check("", &expect!["error: URL scheme must be http, https, unix, or unixs: "]);
        check(
            "localhost:2380",
            &expect!["error: URL scheme must be http, https, unix, or unixs: localhost:2380"],
        );
        check(
            "127.0.0.1:2380",
            &expect![[
                r#"error: parse "127.0.0.1:2380": first path segment in URL cannot contain colon"#
            ]],
        );
        check("://a:1", &expect![[r#"error: parse "://a:1": missing protocol scheme"#]]);
        check(
            "http://127.0.0.1",
            &expect![[
                r#"error: URL address does not have the form "host:port": http://127.0.0.1"#
            ]],
        );
        check(
            "http:127.0.0.1:2380",
            &expect![[
                r#"error: URL address does not have the form "host:port": http:127.0.0.1:2380"#
            ]],
        );
        check(
            "http://127.0.0.1:2380/",
            &expect!["error: URL must not contain a path: http://127.0.0.1:2380/"],
        );
        check(
            "http://127.0.0.1:ab",
            &expect![[r#"error: parse "http://127.0.0.1:ab": invalid port ":ab" after host"#]],
        );
        check(
            "http://a b:2380",
            &expect![[r#"error: parse "http://a b:2380": invalid character " " in host name"#]],
        );
        check(
            "http://[::1:2380",
            &expect![[r#"error: parse "http://[::1:2380": missing ']' in host"#]],
        );
    }

    #[test]
    fn a_host_has_neither_user_nor_brackets() {
        for (text, expected) in [
            ("https://[::1]:2379", Some(("::1", "2379"))),
            ("http://user@host:1?query", Some(("host", "1"))),
            ("http://:2379", Some(("", "2379"))),
            ("unix:///run/etcd.sock", None),
        ] {
            assert_eq!(Url::parse(text).expect("a valid URL").host_and_port(), expected, "{text}");
        }
    }

    #[test]
    fn a_socket_path_may_look_like_a_host_and_a_port() {
        for (text, path) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock"),
            ("unix:/run/etcd.sock", "/run/etcd.sock"),
            ("unixs://localhost:m0", "localhost:m0"),
            ("unix://run/etcd.sock?query#fragment", "run/etcd.sock"),
        ] {
            let url = Url::parse(text).expect("a valid URL");
            assert_eq!(url.address(), Ok(Address::Unix(path.into())), "{text}");
        }
    }
}
