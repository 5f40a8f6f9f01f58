//! Chooses the proxy for a URL from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, by Go's rules.

use std::net::IpAddr;

use etcd_url::Address as Endpoint;
use http::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::address::{Address, Security};

/// The proxies of a [`Dialer`](crate::Dialer). The default has none.
#[derive(Clone, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// `NO_PROXY` in lowercase.
    exceptions: String,
}

#[derive(Clone)]
pub(crate) struct Proxy {
    /// Invariant: its URL has no credentials, as errors quote it.
    pub(crate) address: Address,
    pub(crate) is_socks: bool,
    /// The user and the password.
    pub(crate) credentials: Option<(String, String)>,
}

impl Proxies {
    /// Reads the three variables, or else their lowercase forms. A value that is not the URL of a
    /// proxy is ignored with a warning.
    pub fn from_env() -> Proxies {
        Proxies::from_variables(|name| std::env::var(name).ok())
    }

    /// Uses `HTTPS_PROXY` also for URLs without TLS, as Go's gRPC clients do.
    #[must_use]
    pub fn for_grpc(self) -> Proxies {
        Proxies { http: self.https.clone(), ..self }
    }

    pub(crate) fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Proxies {
        let value = |name: &str| {
            let names = [name.to_owned(), name.to_ascii_lowercase()];
            names.iter().filter_map(|name| lookup(name)).find(|value| !value.is_empty())
        };
        let [http, https] = ["HTTP_PROXY", "HTTPS_PROXY"].map(|variable| {
            let proxy = Proxy::parse(&value(variable)?);
            match &proxy {
                Some(proxy) => tracing::info!(variable, url = &*proxy.address.url, "found a proxy"),
                None => tracing::warn!(
                    variable,
                    "ignoring an invalid proxy address; write http://, https:// or socks5://, then \
                     [user:password@]host[:port]"
                ),
            }
            proxy
        });
        let exceptions = value("NO_PROXY").unwrap_or_default().to_ascii_lowercase();
        Proxies { http, https, exceptions }
    }

    /// The proxy for a target. Loopback and socket files never have one.
    pub(crate) fn choose(&self, target: &Address) -> Option<&Proxy> {
        let proxy = match target.security {
            Security::Plain => self.http.as_ref()?,
            Security::Tls => self.https.as_ref()?,
        };
        let Endpoint::Tcp { port, .. } = target.endpoint else { return None };
        let host = target.server_name().to_ascii_lowercase();
        let is_direct = host == "localhost"
            || ip_address(&host).is_some_and(|ip| ip.is_loopback())
            || self.exceptions.split(',').any(|entry| covers(entry.trim(), &host, port));
        (!is_direct).then_some(proxy)
    }
}

impl Proxy {
    fn parse(text: &str) -> Option<Proxy> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let (security, is_socks, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (Security::Plain, false, 80),
            "https" => (Security::Tls, false, 443),
            "socks5" | "socks5h" => (Security::Plain, true, 1080),
            _ => return None,
        };
        let (user, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let uri: Uri = format!("http://{rest}").parse().ok()?;
        let host = uri.host().filter(|host| !host.is_empty())?;
        let has_port = uri.authority()?.as_str() != host;
        let port = if has_port { uri.port_u16()? } else { default_port };
        let endpoint = Address::parse(&format!("http://{host}:{port}")).ok()?.endpoint;
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (name, password) = user.split_once(':').unwrap_or((user, ""));
        Some(Proxy {
            address: Address {
                url: format!("{scheme}://{host}:{port}").into(),
                security,
                endpoint,
            },
            is_socks,
            credentials: (!user.is_empty()).then(|| (decode(name), decode(password))),
        })
    }
}

/// Whether an entry of `NO_PROXY` applies to a host. Names are not resolved.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let name = match entry.rsplit_once(':') {
        Some((name, only_port)) if name.ends_with(']') || !name.contains(':') => {
            if !only_port.is_empty() && only_port.parse() != Ok(port) {
                return false;
            }
            name.trim_matches(['[', ']'])
        }
        _ => entry,
    };
    match (ip_address(host), name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
        _ if entry == "*" => true,
        _ if name.is_empty() => false,
        (Some(ip), _) => {
            ip_address(name) == Some(ip) || entry.parse().is_ok_and(|net: IpNet| net.contains(&ip))
        }
        (None, Some(parent)) => host.ends_with(&format!(".{parent}")),
        (None, None) => host == name || host.ends_with(&format!(".{name}")),
    }
}

fn ip_address(text: &str) -> Option<IpAddr> {
    text.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(variables: &[(&str, &str)], url: &str) -> String {
        let lookup = |name: &str| Some(variables.iter().find(|(n, _)| *n == name)?.1.to_owned());
        let proxies = Proxies::from_variables(lookup);
        let proxy = proxies.choose(&Address::parse(url).expect("a URL"));
        proxy.map_or("direct", |proxy| &proxy.address.url).to_owned()
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        let all =
            [("HTTP_PROXY", "a"), ("http_proxy", "b"), ("HTTPS_PROXY", ""), ("https_proxy", "c:1")];
        assert_eq!(chosen(&all, "http://m:1"), "http://a:80");
        assert_eq!(chosen(&all, "https://m:1"), "http://c:1");
        assert_eq!(chosen(&all[..1], "https://m:1"), "direct");
        for url in ["http://localhost:1", "http://127.0.0.2:1", "http://[::1]:1", "unix://m:1"] {
            assert_eq!(chosen(&all, url), "direct");
        }
    }

    #[test]
    fn a_proxy_is_named_without_its_password() {
        for (value, expected) in [
            ("https://user:p@ss@[::1]/", "https://[::1]:443"),
            ("socks5://p", "socks5://p:1080"),
            ("http://p:x", "direct"),
            ("http://", "direct"),
        ] {
            assert_eq!(chosen(&[("HTTP_PROXY", value)], "http://m:1"), expected);
        }
    }

    #[test]
    fn no_proxy_lists_domains_addresses_and_networks() {
        for (entry, direct, proxied) in [
            ("other, A.test", "a.test:1 m.A.test:1", "ba.test:1"),
            (".a.test,", "m.a.test:1", "a.test:1 b.test.:1"),
            ("*.a.test", "n.m.a.test:1", "a.test:1"),
            ("a.test:1", "a.test:1", "a.test:2"),
            ("10.0.0.0/8,fd00::/8", "10.1.2.3:1 [fd00::1]:1", "192.0.2.1:1 m:1"),
            ("10.0.0.1:1,.2", "10.0.0.1:1", "10.0.0.1:2 10.0.0.2:1"),
            ("fe80::1,[fd00::2]:1", "[fe80::1%25eth0]:2 [fd00::2]:1", "[fd00::2]:2"),
            ("*", "m:1 10.0.0.1:1", ""),
        ] {
            let variables = [("HTTP_PROXY", "p:1"), ("NO_PROXY", entry)];
            for (hosts, expected) in [(direct, "direct"), (proxied, "http://p:1")] {
                for host in hosts.split_whitespace() {
                    assert_eq!(chosen(&variables, &format!("http://{host}")), expected, "{host}");
                }
            }
        }
    }
}
