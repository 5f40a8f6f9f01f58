//! `/etc/resolv.conf`, with the defaults and limits of resolv.conf(5).

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

const DNS_PORT: u16 = 53;
const MAX_SERVERS: usize = 3;

#[derive(Debug)]
pub(crate) struct ResolvConf {
    /// Invariant: not empty.
    pub(crate) servers: Vec<SocketAddr>,
    /// How long one server may take to respond.
    pub(crate) timeout: Duration,
    /// How often each server is asked.
    pub(crate) attempts: u8,
    pub(crate) only_tcp: bool,
    /// Domains without their final dots.
    domains: Vec<String>,
    /// A name with this many dots is tried as it is before the domains are appended.
    ndots: u8,
}

impl ResolvConf {
    /// A file that cannot be read counts as empty.
    pub(crate) fn read() -> ResolvConf {
        let bytes = fs::read("/etc/resolv.conf").unwrap_or_default();
        let hostname = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        ResolvConf::parse(&String::from_utf8_lossy(&bytes), hostname.trim())
    }

    fn parse(text: &str, hostname: &str) -> ResolvConf {
        let mut conf = ResolvConf {
            servers: Vec::new(),
            timeout: Duration::from_secs(5),
            attempts: 2,
            only_tcp: false,
            domains: Vec::new(),
            ndots: 1,
        };
        for line in text.lines() {
            match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
                ["nameserver", address, ..] => conf.servers.extend(server(address)),
                ["domain", domain, ..] => conf.set_domains(&[domain]),
                ["search", ref domains @ ..] => conf.set_domains(domains),
                ["options", ref options @ ..] => options.iter().for_each(|it| conf.set_option(it)),
                _ => {}
            }
        }
        conf.servers.truncate(MAX_SERVERS);
        if conf.servers.is_empty() {
            conf.servers.push((Ipv4Addr::LOCALHOST, DNS_PORT).into());
            conf.servers.push((Ipv6Addr::LOCALHOST, DNS_PORT).into());
        }
        if let (true, Some((_, domain))) = (conf.domains.is_empty(), hostname.split_once('.')) {
            conf.set_domains(&[domain]);
        }
        conf
    }

    /// Calls `look_up` with each absolute name that `name` may stand for, until one succeeds. The C
    /// library would give up after a refusal or a timeout. The error is that of `name` itself.
    pub(crate) fn search<T>(
        &self,
        name: &str,
        mut look_up: impl FnMut(&str) -> io::Result<T>,
    ) -> io::Result<T> {
        if name.ends_with('.') {
            return look_up(name);
        }
        let own = format!("{name}.");
        let first = (name.matches('.').count() >= usize::from(self.ndots)).then(|| look_up(&own));
        if let Some(Ok(found)) = first {
            return Ok(found);
        }
        match self.domains.iter().find_map(|domain| look_up(&format!("{own}{domain}.")).ok()) {
            Some(found) => Ok(found),
            None => first.unwrap_or_else(|| look_up(&own)),
        }
    }

    fn set_domains(&mut self, domains: &[&str]) {
        let domains = domains.iter().map(|domain| domain.trim_end_matches('.').to_owned());
        self.domains = domains.filter(|domain| !domain.is_empty()).collect();
    }

    fn set_option(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        match (name, value.parse::<u8>()) {
            ("ndots", Ok(dots)) => self.ndots = dots.min(15),
            ("timeout", Ok(seconds)) => self.timeout = Duration::from_secs(seconds.max(1).into()),
            ("attempts", Ok(attempts)) => self.attempts = attempts.max(1),
            ("use-vc" | "usevc" | "tcp", _) => self.only_tcp = true,
            _ => {}
        }
    }
}

/// Parses an IP address, which may have a zone.
fn server(address: &str) -> Option<SocketAddr> {
    address.split('%').next()?.parse::<IpAddr>().ok()?;
    (address, DNS_PORT).to_socket_addrs().ok()?.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names that are tried on the machine `here.own` if all fail.
    fn tried(text: &str, name: &str) -> String {
        let mut tried = Vec::new();
        let result = ResolvConf::parse(text, "here.own").search::<()>(name, |name| {
            tried.push(name.to_owned());
            Err(io::Error::other(name))
        });
        let error = result.expect_err("all fail").to_string();
        assert_eq!(error.trim_end_matches('.'), name.trim_end_matches('.'));
        tried.join(" ")
    }

    #[test]
    fn the_dots_of_a_name_decide_the_order_of_the_search() {
        assert_eq!(tried("search x y.", "a"), "a.x. a.y. a.");
        assert_eq!(tried("search x y.", "a.b"), "a.b. a.b.x. a.b.y.");
        assert_eq!(tried("search x\noptions rotate ndots:5", "a.b"), "a.b.x. a.b.");
        assert_eq!(tried("search x", "a."), "a.");
    }

    #[test]
    fn the_last_list_of_domains_counts_or_else_the_domain_of_the_machine() {
        assert_eq!(tried("search x\ndomain y\n# search z", "a"), "a.y. a.");
        assert_eq!(tried("search .", "a"), "a.own. a.");
    }

    #[test]
    fn without_a_valid_server_the_local_ones_are_asked() {
        let servers = |text| format!("{:?}", ResolvConf::parse(text, "").servers);
        assert_eq!(servers("nameserver name\nnameserver 10.0.0.1 # x"), "[10.0.0.1:53]");
        assert_eq!(servers("nameserver name"), "[127.0.0.1:53, [::1]:53]");
    }
}
