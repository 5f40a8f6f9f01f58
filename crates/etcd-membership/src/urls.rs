//! A list of URLs, normalised as in etcd.

use std::fmt;
use std::net::IpAddr;

use etcd_url::Url;

use crate::Error;

/// Resolves the host name in `host:port` to an address. The error is a reason.
///
/// It is called only if the texts of URLs differ. etcd retries for thirty seconds; here the closure decides.
pub type Resolve<'r> = dyn FnMut(&str) -> Result<String, String> + 'r;

/// At least one valid URL, trimmed and sorted by text. Client URLs follow the same rules.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerUrls {
    /// Invariant: sorted, each as [`Url`] displays it.
    texts: Vec<String>,
}

impl PeerUrls {
    /// Reads a list of URLs in any order.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidUrls`] with etcd's message: an empty list, a scheme other than http, https,
    /// unix and unixs, http(s) without `host:port` or with a path.
    pub fn parse<T: AsRef<str>>(urls: impl IntoIterator<Item = T>) -> Result<PeerUrls, Error> {
        let mut texts = Vec::new();
        for url in urls {
            let url = Url::parse(url.as_ref().trim());
            texts.push(url.map_err(|error| Error::InvalidUrls(error.to_string()))?.to_string());
        }
        if texts.is_empty() {
            return Err(Error::InvalidUrls("no valid URLs given".to_owned()));
        }
        texts.sort_unstable();
        Ok(PeerUrls { texts })
    }

    /// The URLs' texts, ascending.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &str> {
        self.texts.iter().map(String::as_str)
    }

    /// The URLs' texts, ascending.
    #[must_use]
    pub fn into_vec(self) -> Vec<String> {
        self.texts
    }
}

/// The URLs separated by commas.
impl fmt::Display for PeerUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.texts.join(","))
    }
}

/// Checks that two lists have the same URLs, either as texts or after host names are resolved. The error is
/// etcd's reason.
pub(crate) fn check_same(
    ours: &[String],
    theirs: &[String],
    resolve: &mut Resolve<'_>,
) -> Result<(), String> {
    if ours.len() != theirs.len() {
        return Err(format!("len({}) != len({})", quoted(ours), quoted(theirs)));
    }
    let sorted = |urls: &[String]| {
        let mut urls = urls.to_vec();
        urls.sort_unstable();
        urls
    };
    if sorted(ours) == sorted(theirs) {
        return Ok(());
    }
    let mut resolved = |urls: &[String]| -> Result<Vec<String>, String> {
        let urls = urls.iter().map(|url| resolve_url(url, resolve));
        Ok(sorted(&urls.collect::<Result<Vec<_>, _>>()?))
    };
    let (ours, theirs) = (resolved(ours)?, resolved(theirs)?);
    match ours.iter().zip(&theirs).find(|(our, their)| our != their) {
        None => Ok(()),
        Some((our, their)) => Err(format!("resolved urls: {our:?} != {their:?}")),
    }
}

/// A URL's text with its host resolved. Addresses, `localhost` and sockets stay as they are.
fn resolve_url(text: &str, resolve: &mut Resolve<'_>) -> Result<String, String> {
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    let host = url.host_and_port().filter(|_| !url.scheme.is_unix()).map(|(host, _)| host);
    // An IPv6 address may have a zone.
    let host = host.and_then(|host| host.split('%').next());
    if host.is_none_or(|host| host == "localhost" || host.parse::<IpAddr>().is_ok()) {
        return Ok(text.to_owned());
    }
    Ok(format!("{}://{}{}", url.scheme.as_str(), resolve(url.authority)?, url.rest))
}

/// Formats a list like Go: `["a" "b"]`.
fn quoted(urls: &[String]) -> String {
    let urls: Vec<String> = urls.iter().map(|url| format!("{url:?}")).collect();
    format!("[{}]", urls.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(urls: &[&str]) -> Vec<String> {
        urls.iter().map(|&url| url.to_owned()).collect()
    }

    /// Resolves only the host `a`. The code under test must not call it for an IP address.
    fn only_a(address: &str) -> Result<String, String> {
        match address {
            "a:1" => Ok("10.0.0.1:1".to_owned()),
            other => Err(format!("lookup {other}: no such host")),
        }
    }

    #[test]
    fn an_address_with_a_zone_is_not_resolved() {
        let url = "http://[fe80::1%25eth0]:1";
        assert_eq!(resolve_url(url, &mut only_a).as_deref(), Ok(url));
    }

    #[test]
    fn a_list_is_trimmed_and_sorted_and_keeps_repetitions() {
        let urls = PeerUrls::parse([" http://b:1", "http://a:1 ", "http://a:1"]).expect("URLs");
        assert_eq!(urls.to_string(), "http://a:1,http://a:1,http://b:1");
    }

    #[test]
    fn an_empty_list_is_refused() {
        let error = PeerUrls::parse::<&str>([]).expect_err("nothing in it");
        assert_eq!(error.to_string(), "no valid URLs given");
    }

    #[test]
    fn a_host_name_and_its_address_are_the_same() {
        let name = strings(&["http://a:1"]);
        let address = strings(&["http://10.0.0.1:1"]);
        assert_eq!(check_same(&name, &address, &mut only_a), Ok(()));
        let mut never = |address: &str| Err(format!("asked for {address}"));
        assert_eq!(check_same(&name, &name, &mut never), Ok(()));
    }

    #[test]
    fn different_urls_are_an_error_with_the_reason_of_etcd() {
        let one = strings(&["http://127.0.0.1:1"]);
        let two = strings(&["http://127.0.0.1:1", "http://127.0.0.2:1"]);
        let other = strings(&["http://localhost:1"]);
        assert_eq!(
            check_same(&one, &two, &mut only_a).expect_err("lengths differ"),
            r#"len(["http://127.0.0.1:1"]) != len(["http://127.0.0.1:1" "http://127.0.0.2:1"])"#
        );
        assert_eq!(
            check_same(&one, &other, &mut only_a).expect_err("hosts differ"),
            r#"resolved urls: "http://127.0.0.1:1" != "http://localhost:1""#
        );
        assert_eq!(
            check_same(&one, &strings(&["http://b:1"]), &mut only_a).expect_err("no such name"),
            "lookup b:1: no such host"
        );
    }
}
