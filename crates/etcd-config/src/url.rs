//! Listen URLs and advertised URLs, parsed as in etcd.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use etcd_input::quote;
use etcd_url::SyntaxError;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::error::Error;

pub use etcd_url::{Address, Scheme};

/// One URL: a scheme and an address, with the text it was given as.
///
/// URLs compare and sort by their text, as etcd sorts them before it hashes a member id.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Url {
    /// Invariant: trimmed, the scheme in lower case, everything else as it was written.
    text: String,
    scheme: Scheme,
    address: Address,
}

impl Url {
    /// The URL as it was given, trimmed.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The scheme, which selects TCP or a Unix socket, with or without TLS.
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Where to listen or dial.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Returns a URL with the same scheme at `ip` and `port`, or this URL if the result is invalid.
    pub(crate) fn at(&self, ip: IpAddr, port: u16) -> Url {
        let scheme = self.text.split(':').next().unwrap_or_default();
        let host = if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() };
        parse(&format!("{scheme}://{host}:{port}")).unwrap_or_else(|_| self.clone())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Url {
    type Err = Error;

    fn from_str(text: &str) -> Result<Url, Error> {
        parse(text).map_err(Error::invalid)
    }
}

impl Serialize for Url {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Url {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Url, D::Error> {
        parse(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// Parses a comma-separated list. The URLs are trimmed, sorted and deduplicated.
pub(crate) fn parse_list(text: &str) -> Result<Vec<Url>, String> {
    if text.trim().is_empty() {
        return Err("no valid URLs given".to_owned());
    }
    let mut urls = text.split(',').map(parse).collect::<Result<Vec<Url>, String>>()?;
    urls.sort();
    urls.dedup();
    Ok(urls)
}

/// The URLs joined by commas, as flags and messages show them.
pub(crate) fn join(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<&str>>().join(",")
}

fn parse(text: &str) -> Result<Url, String> {
    let text = text.trim();
    let url = etcd_url::Url::parse(text).map_err(|error| error_text(&error, text))?;
    let address = url.address().map_err(|error| error_text(&error, text))?;
    Ok(Url { text: url.to_string(), scheme: url.scheme, address })
}

/// The text of an error. Where etcd's is hard to understand, it names the part of the URL that is wrong.
fn error_text(error: &etcd_url::Error, text: &str) -> String {
    let etcd_url::Error::Syntax { reason, .. } = error else { return error.to_string() };
    match reason {
        SyntaxError::ControlCharacter => {
            format!("URL must not contain control characters: {}", quote(text))
        }
        SyntaxError::Port(port) => invalid_port(port.trim_start_matches(':'), text),
        SyntaxError::HostCharacter(_) | SyntaxError::MissingBracket => {
            etcd_url::Error::HostAndPort(text.to_owned()).to_string()
        }
        SyntaxError::MissingScheme | SyntaxError::ColonInPath => error.to_string(),
    }
}

fn invalid_port(port: &str, text: &str) -> String {
    format!("invalid port {} in URL: {text}", quote(port))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use expect_test::{Expect, expect};

    use super::*;

    fn check(text: &str, expect: Expect) {
        expect.assert_debug_eq(&parse_list(text).map(|urls| {
            urls.into_iter().map(|url| (url.text, url.scheme, url.address)).collect::<Vec<_>>()
        }));
    }

    fn check_error(text: &str, expect: Expect) {
        expect.assert_eq(&parse_list(text).expect_err("the URL is refused"));
    }

    #[test]
    fn a_list_is_trimmed_sorted_and_without_duplicates() {
        check(
            " HTTP://b:1 , http://a:2,http://b:1",
            expect![[r#"
                Ok(
                    [
                        (
                            "http://a:2",
                            Http,
                            Tcp {
                                host: "a",
                                port: 2,
                            },
                        ),
                        (
                            "http://b:1",
                            Http,
                            Tcp {
                                host: "b",
                                port: 1,
                            },
                        ),
                    ],
                )
            "#]],
        );
    }

    #[test]
    fn default_ports_and_case_of_the_host_stay_as_written() {
        let url: Url = "http://Example.COM:80".parse().expect("a valid URL");
        assert_eq!(url.as_str(), "http://Example.COM:80");
    }

    #[test]
    fn ipv6_hosts_are_in_brackets() {
        let url: Url = "https://[::1]:2379".parse().expect("a valid URL");
        assert_eq!(url.address(), &Address::Tcp { host: "::1".to_owned(), port: 2379 });
        assert!(url.scheme().is_tls());
    }

    #[test]
    fn unix_urls_take_a_path_or_a_host_and_port_as_the_socket_file() {
        for (text, path) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock"),
            ("unix:/run/etcd.sock", "/run/etcd.sock"),
            ("unixs://localhost:123", "localhost:123"),
            ("unix://localhost:m0", "localhost:m0"),
            ("unix://run/etcd.sock", "run/etcd.sock"),
        ] {
            let url: Url = text.parse().expect("a valid URL");
            assert_eq!(url.address(), &Address::Unix(PathBuf::from(path)), "{text}");
            assert_eq!(url.as_str(), text);
        }
    }

    #[test]
    fn a_bad_url_gets_etcds_message() {
        check_error("", expect!["no valid URLs given"]);
        check_error(
            "10.0.0.1:2380",
            expect![[r#"parse "10.0.0.1:2380": first path segment in URL cannot contain colon"#]],
        );
        check_error(
            "ftp://a:1",
            expect!["URL scheme must be http, https, unix, or unixs: ftp://a:1"],
        );
        check_error("http://a:1,", expect!["URL scheme must be http, https, unix, or unixs: "]);
        check_error(
            "http://a",
            expect![[r#"URL address does not have the form "host:port": http://a"#]],
        );
        check_error(
            "http:a:1",
            expect![[r#"URL address does not have the form "host:port": http:a:1"#]],
        );
        check_error(
            "http://::1:2379",
            expect![[r#"URL address does not have the form "host:port": http://::1:2379"#]],
        );
        check_error("http://a:1/", expect!["URL must not contain a path: http://a:1/"]);
        check_error("http://a:x", expect![[r#"invalid port "x" in URL: http://a:x"#]]);
        check_error("http://a:70000", expect![[r#"invalid port "70000" in URL: http://a:70000"#]]);
    }

    #[test]
    fn another_host_keeps_scheme_and_port() {
        let url: Url = "http://localhost:2379".parse().expect("a valid URL");
        let ip = "10.0.52.13".parse().expect("an address");
        assert_eq!(url.at(ip, 4001).as_str(), "http://10.0.52.13:4001");
        let ip = "fd00::1".parse().expect("an address");
        assert_eq!(url.at(ip, 4001).as_str(), "http://[fd00::1]:4001");
    }
}
