//! `/etc/hosts`. The C library would return only the first line that matches.

use std::net::IpAddr;

/// The text of the file.
pub(crate) struct HostsFile(String);

impl HostsFile {
    /// A file that cannot be read counts as empty.
    pub(crate) fn read() -> HostsFile {
        let bytes = std::fs::read("/etc/hosts").unwrap_or_default();
        HostsFile(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The addresses of a host, as they are written: one may have a zone.
    pub(crate) fn addresses(&self, host: &str) -> impl Iterator<Item = &str> {
        let is_host = move |name: &str| comparable(name).eq_ignore_ascii_case(comparable(host));
        self.entries().filter(move |(_, name)| is_host(name)).map(|(address, _)| address)
    }

    /// The names and aliases of an address.
    pub(crate) fn names(&self, ip: IpAddr) -> impl Iterator<Item = &str> {
        let entries = self.entries().filter(move |(address, _)| parse(address) == Some(ip));
        entries.map(|(_, name)| name)
    }

    /// All pairs of a valid address and a name.
    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.0.lines().filter_map(|line| {
            let mut fields = line.split('#').next()?.split_ascii_whitespace();
            let address = fields.next().filter(|address| parse(address).is_some())?;
            Some(fields.map(move |name| (address, name)))
        });
        lines.flatten()
    }
}

fn parse(address: &str) -> Option<IpAddr> {
    let ip: IpAddr = address.split('%').next()?.parse().ok()?;
    Some(ip.to_canonical())
}

/// A final dot makes no difference, except after a single label.
fn comparable(name: &str) -> &str {
    name.strip_suffix('.').filter(|rest| rest.contains('.')).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "10.0.0.1 a.test a # b\nnonsense a\n\n10.0.0.2\tA.test.\n\
        fe80::1%eth0 a\n::ffff:10.0.0.1 c\n#10.0.0.3 a";

    #[test]
    fn every_line_of_a_host_counts() {
        let file = HostsFile(TEXT.to_owned());
        let addresses = |host| file.addresses(host).collect::<Vec<_>>().join(" ");
        assert_eq!(addresses("a.test"), "10.0.0.1 10.0.0.2");
        assert_eq!(addresses("a.TEST."), "10.0.0.1 10.0.0.2");
        assert_eq!(addresses("a"), "10.0.0.1 fe80::1%eth0");
        assert_eq!(addresses("a."), "");
        assert_eq!(addresses("b"), "");
    }

    #[test]
    fn every_name_of_an_address_counts() {
        let file = HostsFile(TEXT.to_owned());
        let names: Vec<_> = file.names(IpAddr::from([10, 0, 0, 1])).collect();
        assert_eq!(names, ["a.test", "a", "c"]);
    }
}
