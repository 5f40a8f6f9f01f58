//! Three hosts with names, firewalls and certificates. Their members have the default timeouts.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use etcd_test_certificates::{Authority, Side};

use crate::cluster::ADDRESSES;
use crate::operator::succeed;
use crate::{EtcOverride, Member, Network, NetworkNamespace, Signal};

/// Who has issued a member's peer certificate. The member trusts that CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tls {
    OldCa,
    OldCaTrustingBoth,
    NewCaTrustingBoth,
    NewCa,
}

pub(super) struct Host {
    pub(super) member: Member,
    /// Whether the cluster lists it.
    pub(super) is_member: bool,
    /// The host of its peer URL.
    pub(super) name: String,
    pub(super) tls: Option<Tls>,
    /// Whether other hosts can resolve its name.
    pub(super) is_in_dns: bool,
    /// Without its name, its certificate is good only for dialing.
    pub(super) is_in_certificate: bool,
    /// Where its name leads. Clients use another address, which stays.
    peer_address: Option<Ipv4Addr>,
    etc: EtcOverride,
}

impl Host {
    pub(super) fn peer_url(&self) -> String {
        self.url_at(&self.name)
    }

    fn url_at(&self, host: &str) -> String {
        format!("{}://{host}:2380", if self.tls.is_some() { "https" } else { "http" })
    }

    pub(super) fn set_proxy(&mut self, url: &str) {
        let variables = ["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name.into(), url.into()));
        self.member.environment.extend(variables);
    }
}

pub(super) struct Hosts {
    pub(super) all: Vec<Host>,
    /// Whether each restart brings a new address, to which the name leads only after the step.
    pub(super) has_stale_dns: bool,
    /// The member that fails once the cluster is founded, and stays down unless it is added again.
    pub(super) down: Option<usize>,
    /// What members run from their next start on.
    pub(super) program: PathBuf,
    pub(super) home: PathBuf,
    /// The host, name and address of each record. Those of earlier names stay.
    records: Vec<(usize, String, Ipv4Addr)>,
    next_address: u8,
    authorities: [Authority; 2],
    network: Network,
}

impl Hosts {
    pub(super) fn new(home: &Path, program: &Path) -> Hosts {
        let network = Network::new(&ADDRESSES);
        let host = |(index, address)| {
            // Nothing listens there, so unknown names fail at once.
            let etc = EtcOverride::resolving_at(network.name(index), Ipv4Addr::LOCALHOST);
            let namespace = NetworkNamespace::Named(network.name(index).to_owned());
            let mut member = Member::new(&format!("m{index}"), home, namespace);
            member.client_url = format!("http://{address}:2379");
            Host {
                member,
                is_member: true,
                name: format!("m{index}.test"),
                tls: None,
                is_in_dns: true,
                is_in_certificate: true,
                peer_address: None,
                etc,
            }
        };
        let mut hosts = Hosts {
            all: ADDRESSES.iter().enumerate().map(host).collect(),
            has_stale_dns: false,
            down: None,
            program: program.to_owned(),
            home: home.to_owned(),
            records: Vec::new(),
            next_address: 100,
            authorities: ["old-ca", "new-ca"].map(|name| Authority::new(home, name)),
            network,
        };
        (0..ADDRESSES.len()).for_each(|index| hosts.change_address(index));
        hosts
    }

    pub(super) fn use_tls(&mut self) {
        self.all.iter_mut().for_each(|host| host.tls = Some(Tls::OldCa));
    }

    /// Applies a verdict of nftables to the connections to these hosts' peer ports.
    pub(super) fn filter_peer_port(&self, indexes: &[usize], verdict: &str) {
        let chain = format!("type filter hook input priority 0; tcp dport 2380 {verdict};");
        for index in indexes {
            self.run_on(*index, &format!("nft table ip peers {{ chain input {{ {chain} }}; }}"));
        }
    }

    /// Packets to the earlier address get no answer from then on.
    pub(super) fn change_address(&mut self, index: usize) {
        let [a, b, c, _] = ADDRESSES[index].octets();
        let address = Ipv4Addr::new(a, b, c, self.next_address);
        self.next_address += 1;
        if let Some(earlier) = self.all[index].peer_address.replace(address) {
            self.run_on(index, &format!("ip address delete {earlier}/24 dev eth0"));
        }
        self.run_on(index, &format!("ip address add {address}/24 dev eth0"));
    }

    /// Makes each host's name lead to its current address.
    pub(super) fn update_dns(&mut self) {
        let before = self.records.clone();
        for (index, host) in self.all.iter().enumerate().filter(|(_, it)| it.name != "localhost") {
            self.records.retain(|(_, name, _)| *name != host.name);
            self.records.extend(host.peer_address.map(|it| (index, host.name.clone(), it)));
        }
        for reader in (0..self.all.len()).filter(|_| self.records != before) {
            let known = self.records.iter().filter(|it| it.0 == reader || self.all[it.0].is_in_dns);
            let lines = known.map(|(_, name, address)| format!("{address} {name}\n"));
            let text = format!("127.0.0.1 localhost\n{}", String::from_iter(lines));
            fs::write(self.all[reader].etc.0.join("hosts"), text).expect("root may write there");
        }
    }

    /// The hosts whose members are started.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.all.len()).filter(|index| self.all[*index].member.is_started()).collect()
    }

    /// The flags that the server shares with `etcdutl snapshot restore`.
    pub(super) fn bootstrap_flags(&self, index: usize) -> Vec<String> {
        let members = self.all.iter().filter(|host| host.is_member);
        let cluster = members.map(|host| format!("{}={}", host.member.name, host.peer_url()));
        let host = &self.all[index];
        vec![
            format!("--name={}", host.member.name),
            format!("--data-dir={}", host.member.data_dir.display()),
            format!("--initial-advertise-peer-urls={}", host.peer_url()),
            format!("--initial-cluster={}", Vec::from_iter(cluster).join(",")),
        ]
    }

    pub(super) fn start(&mut self, index: usize, flags: &[&str]) {
        let mut arguments = [self.bootstrap_flags(index), self.tls_flags(index)].concat();
        let host = &mut self.all[index];
        arguments.push(format!("--listen-peer-urls={}", host.url_at("0.0.0.0")));
        for flag in ["--listen-client-urls", "--advertise-client-urls"] {
            arguments.push(format!("{flag}={}", host.member.client_url));
        }
        arguments.extend(flags.iter().map(ToString::to_string));
        (host.member.arguments, host.member.program) = (arguments, Some(self.program.clone()));
        host.member.start();
    }

    /// Stops these members at the same time. Some may have exited.
    pub(super) fn stop(&mut self, indexes: &[usize]) {
        let running = self.running().into_iter().filter(|index| indexes.contains(index));
        let processes = Vec::from_iter(running.map(|index| self.all[index].member.take_process()));
        processes.iter().for_each(|process| process.signal(Signal::TERM));
        for mut process in processes {
            process.wait_for_exit();
        }
        if self.has_stale_dns {
            indexes.iter().for_each(|index| self.change_address(*index));
        }
    }

    fn tls_flags(&self, index: usize) -> Vec<String> {
        let (host, [old, new]) = (&self.all[index], &self.authorities);
        let (issuer, trusted): (_, &[_]) = match host.tls {
            None => return Vec::new(),
            Some(Tls::OldCa) => (old, &[old]),
            Some(Tls::OldCaTrustingBoth) => (old, &[old, new]),
            Some(Tls::NewCaTrustingBoth) => (new, &[old, new]),
            Some(Tls::NewCa) => (new, &[new]),
        };
        let (stem, source) = (&host.member.name, ADDRESSES[index].to_string());
        let mut names = vec![source.as_str()];
        names.extend(host.is_in_certificate.then_some(host.name.as_str()));
        let identity = issuer.issue_to(stem, stem, Side::Server, &names);
        let bundle = self.home.join(format!("{stem}-trusted.pem"));
        let trusted = trusted.iter().map(|it| fs::read_to_string(it.file()).expect("a CA's file"));
        fs::write(&bundle, String::from_iter(trusted)).expect("a writable directory");
        vec![
            format!("--peer-cert-file={}", identity.certificate.display()),
            format!("--peer-key-file={}", identity.key.display()),
            format!("--peer-trusted-ca-file={}", bundle.display()),
            "--peer-client-cert-auth".to_owned(),
        ]
    }

    fn run_on(&self, index: usize, words: &str) {
        let mut command = Command::new("ip");
        succeed(command.args(["netns", "exec", self.network.name(index)]).args(words.split(' ')));
    }
}
