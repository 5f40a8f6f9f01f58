//! Plans a new cluster: names, ports, files and command lines.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::member::Member;
use super::state_file::Cluster;
use super::topology::{Security, Topology};
use super::{certificates, config_files};

/// The members' ports are this far apart: member 1 has 2379 and 2380, member 2 has 2389 and 2390.
const PORT_STEP: u16 = 10;
const TOKEN: &str = "etcd-cluster";

/// Options of `cluster-up`.
#[derive(clap::Args)]
pub(crate) struct UpOptions {
    /// Number of members.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    members: u16,
    /// The first member's client port. Its peer port is the next one, and each further member
    /// has ports ten higher.
    #[arg(long, default_value_t = 2379)]
    base_port: u16,
    /// Serve clients and peers over TLS with client certificates, made for this cluster.
    #[arg(long)]
    tls: bool,
    /// Start one member for each of these configuration files instead.
    #[arg(long, value_name = "FILE", num_args = 1..,
          conflicts_with_all = ["members", "base_port", "tls"])]
    config: Vec<PathBuf>,
    /// Run this server instead of building the project's own, for example an etcd to compare with.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) server: Option<PathBuf>,
    /// Build the fully optimized server, which takes longer.
    #[arg(long, conflicts_with = "server")]
    pub(crate) release: bool,
    /// Return when the cluster serves, and leave it running.
    #[arg(long)]
    pub(crate) detach: bool,
    /// Delete what an earlier cluster left behind.
    #[arg(long)]
    pub(crate) fresh: bool,
}

impl UpOptions {
    /// Returns the cluster that these options describe. Starts and writes nothing.
    pub(crate) fn plan(&self, directory: &Path) -> Result<Cluster> {
        if !self.config.is_empty() {
            return config_files::plan(directory, &self.config);
        }
        let security = if self.tls { Security::Tls } else { Security::Plain };
        let mut cluster = local(directory, self.members, self.base_port, security)?;
        if let Some(archive) = self.archive(directory) {
            let flags = [
                format!("--backup-url={}", archive_url(&archive)),
                format!("--backup-key-file={}", key_file(&archive).display()),
            ];
            cluster.members.iter_mut().for_each(|member| member.arguments.extend(flags.clone()));
        }
        Ok(cluster)
    }

    /// The directory of the continuous backup. A server or configuration of the user's gets none.
    pub(crate) fn archive(&self, directory: &Path) -> Option<PathBuf> {
        (self.server.is_none() && self.config.is_empty()).then(|| directory.join("backup"))
    }
}

/// The `file:` URL of an archive, whose path must be absolute.
pub(crate) fn archive_url(archive: &Path) -> url::Url {
    url::Url::from_file_path(archive).expect("cargo's target directory is absolute")
}

/// The file that chooses to leave an archive unencrypted: it lies beside the members' own data.
pub(crate) fn key_file(archive: &Path) -> PathBuf {
    archive.with_extension("key")
}

/// Where the certificates of a cluster with TLS are.
pub(crate) fn certificates_directory(directory: &Path) -> PathBuf {
    directory.join("tls")
}

/// The common name of the client's certificate.
pub(crate) const CLIENT: &str = "client";

/// Plans a cluster on loopback.
pub(crate) fn local(
    directory: &Path,
    members: u16,
    base_port: u16,
    security: Security,
) -> Result<Cluster> {
    let layout: Vec<_> = (0..members)
        .map(|position| Endpoints::new(base_port, position, security))
        .collect::<Option<_>>()
        .with_context(|| {
            format!(
                "{members} members from port {base_port} on need higher ports \
                                  than there are"
            )
        })?;
    let initial_cluster: Vec<_> = layout
        .iter()
        .map(|endpoints| format!("{}={}", endpoints.name, endpoints.peer_url()))
        .collect();
    let initial_cluster = initial_cluster.join(",");
    Ok(Cluster {
        shape: Topology::Local { members, base_port, security },
        program: PathBuf::new(),
        members: layout
            .iter()
            .map(|endpoints| endpoints.member(directory, &initial_cluster))
            .collect(),
    })
}

struct Endpoints {
    name: String,
    client_port: u16,
    peer_port: u16,
    security: Security,
}

impl Endpoints {
    fn new(base_port: u16, position: u16, security: Security) -> Option<Endpoints> {
        let client_port = base_port.checked_add(position.checked_mul(PORT_STEP)?)?;
        let peer_port = client_port.checked_add(1)?;
        Some(Endpoints { name: format!("m{}", position + 1), client_port, peer_port, security })
    }

    fn url(&self, port: u16) -> String {
        match self.security {
            Security::Plain => format!("http://127.0.0.1:{port}"),
            Security::Tls => format!("https://127.0.0.1:{port}"),
        }
    }

    fn client_url(&self) -> String {
        self.url(self.client_port)
    }

    fn peer_url(&self) -> String {
        self.url(self.peer_port)
    }

    fn member(&self, directory: &Path, initial_cluster: &str) -> Member {
        let member_directory = directory.join(&self.name);
        let client_url = self.client_url();
        let peer_url = self.peer_url();
        let data = member_directory.join("data").display().to_string();
        let mut arguments: Vec<String> = [
            ("name", self.name.as_str()),
            ("data-dir", &data),
            ("listen-client-urls", &client_url),
            ("advertise-client-urls", &client_url),
            ("listen-peer-urls", &peer_url),
            ("initial-advertise-peer-urls", &peer_url),
            ("initial-cluster", initial_cluster),
            ("initial-cluster-token", TOKEN),
            ("initial-cluster-state", "new"),
        ]
        .map(|(flag, value)| format!("--{flag}={value}"))
        .into();
        let tls = certificates_directory(directory);
        let identity = match self.security {
            Security::Plain => None,
            Security::Tls => {
                arguments.extend(self.tls_arguments(&tls));
                Some(certificates::identity(&tls, CLIENT))
            }
        };
        let listens = [self.client_port, self.peer_port];
        Member {
            name: self.name.clone(),
            arguments,
            directory: directory.to_path_buf(),
            client_url,
            identity,
            listens: listens.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).into(),
            log: member_directory.join("log"),
            process: None,
        }
    }

    fn tls_arguments(&self, tls: &Path) -> Vec<String> {
        let files = certificates::identity(tls, &self.name);
        ["", "peer-"]
            .iter()
            .flat_map(|side| {
                [
                    format!("--{side}cert-file={}", files.certificate.display()),
                    format!("--{side}key-file={}", files.key.display()),
                    format!("--{side}trusted-ca-file={}", files.authority.display()),
                    format!("--{side}client-cert-auth=true"),
                ]
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use expect_test::{Expect, expect};

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        up: UpOptions,
    }

    fn parse(arguments: &[&str]) -> Result<UpOptions, clap::Error> {
        CommandLine::try_parse_from([&["cluster-up"], arguments].concat()).map(|line| line.up)
    }

    fn check(arguments: &[&str], expected: Expect) {
        let cluster = parse(arguments).unwrap().plan(Path::new("/c")).unwrap();
        let mut text = format!("{}\n", cluster.shape);
        for member in &cluster.members {
            text += &format!("{} at {}\n", member.name, member.client_url);
        }
        let last = cluster.members.last().unwrap();
        text += &format!("{}\n", last.arguments.join("\n"));
        expected.assert_eq(&text);
    }

    #[test]
    fn the_default_is_three_members_from_port_2379() {
        check(
            &[],
            expect![[r#"
            3 members from port 2379 on, without TLS
            m1 at http://127.0.0.1:2379
            m2 at http://127.0.0.1:2389
            m3 at http://127.0.0.1:2399
            --name=m3
            --data-dir=/c/m3/data
            --listen-client-urls=http://127.0.0.1:2399
            --advertise-client-urls=http://127.0.0.1:2399
            --listen-peer-urls=http://127.0.0.1:2400
            --initial-advertise-peer-urls=http://127.0.0.1:2400
            --initial-cluster=m1=http://127.0.0.1:2380,m2=http://127.0.0.1:2390,m3=http://127.0.0.1:2400
            --initial-cluster-token=etcd-cluster
            --initial-cluster-state=new
            --backup-url=file:///c/backup
            --backup-key-file=/c/backup.key
        "#]],
        );
    }

    #[test]
    fn with_tls_every_listener_requires_a_client_certificate() {
        check(
            &["--tls", "--members", "1", "--base-port", "12379"],
            expect![[r#"
                1 member from port 12379 on, with TLS
                m1 at https://127.0.0.1:12379
                --name=m1
                --data-dir=/c/m1/data
                --listen-client-urls=https://127.0.0.1:12379
                --advertise-client-urls=https://127.0.0.1:12379
                --listen-peer-urls=https://127.0.0.1:12380
                --initial-advertise-peer-urls=https://127.0.0.1:12380
                --initial-cluster=m1=https://127.0.0.1:12380
                --initial-cluster-token=etcd-cluster
                --initial-cluster-state=new
                --cert-file=/c/tls/m1.pem
                --key-file=/c/tls/m1-key.pem
                --trusted-ca-file=/c/tls/ca.pem
                --client-cert-auth=true
                --peer-cert-file=/c/tls/m1.pem
                --peer-key-file=/c/tls/m1-key.pem
                --peer-trusted-ca-file=/c/tls/ca.pem
                --peer-client-cert-auth=true
                --backup-url=file:///c/backup
                --backup-key-file=/c/backup.key
            "#]],
        );
    }

    #[test]
    fn invalid_or_conflicting_options_are_rejected() {
        for arguments in [
            &["--members", "0"][..],
            &["--members", "10"],
            &["--config", "a.conf", "--tls"],
            &["--config", "a.conf", "--members", "2"],
        ] {
            assert!(parse(arguments).is_err(), "{arguments:?}");
        }
    }

    #[test]
    fn ports_above_65535_are_rejected() {
        assert!(local(Path::new("/c"), 3, 65514, Security::Plain).is_ok());
        assert!(local(Path::new("/c"), 3, 65515, Security::Plain).is_err());
    }
}
