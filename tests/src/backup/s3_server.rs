//! SeaweedFS on loopback.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::command_without_etcd_env;
use crate::tier::Tier;
use crate::wait::eventually;
use crate::{Certificates, Process, golang, http_client, ports};

pub(super) const BUCKET: &str = "backups";
/// The access key, and its secret too.
pub(super) const CREDENTIAL: &str = "etcd-tests";

/// An S3 server with one bucket, which checks signatures. It is killed when it is dropped.
pub struct S3Server {
    /// Where it listens.
    pub address: SocketAddr,
    /// Where it listens with TLS.
    pub tls_address: SocketAddr,
    /// The private CA of its certificate.
    pub ca: PathBuf,
    _process: Process,
}

impl S3Server {
    /// The secret with which clients sign.
    pub const SECRET_KEY: &str = CREDENTIAL;

    /// Installs conda-forge's build into the target directory. `None` without micromamba.
    pub fn install() -> Option<PathBuf> {
        Tier::Extended.require("SeaweedFS");
        let prefix = golang::target_folder().join("seaweedfs");
        let program = prefix.join("bin/weed");
        if !program.exists() {
            let mut install = Command::new("micromamba");
            install.args(["create", "--yes", "--channel=conda-forge", "seaweedfs", "--prefix"]);
            let output = install.arg(prefix).output().ok()?;
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        Some(program)
    }

    /// Starts a server with its files under `home`.
    pub fn start(home: &Path) -> S3Server {
        let directory = home.join("s3");
        fs::create_dir(&directory).expect("a writable directory");
        let mut command = command_without_etcd_env(S3Server::install().expect("micromamba"));
        command.args(["-logtostderr", "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-s3.port.iceberg=0", "-master.peers=none"]);
        command.args(["-master.volumeSizeLimitMB=64", "-volume.max=50", "-volume.minFreeSpace=0"]);
        command.arg(format!("-dir={}", directory.display()));
        let [_, _, filer, s3] = ["master", "volume", "filer", "s3"].map(|service| {
            let (port, grpc) = (ports::free(), ports::free());
            command
                .args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={grpc}")]);
            SocketAddr::from(([127, 0, 0, 1], port))
        });
        for service in ["filer", "s3"] {
            command.arg(format!("-{service}.localSocket={}/{service}.sock", directory.display()));
        }
        let tls_address = SocketAddr::new(s3.ip(), ports::free());
        let Certificates { ca, server, server_key, .. } =
            Certificates::new(&home.join("s3-tls"), &[s3.ip()]);
        command.arg(format!("-s3.port.https={}", tls_address.port()));
        command.arg("-s3.cert.file").arg(server).arg("-s3.key.file").arg(server_key);
        command.envs([("AWS_ACCESS_KEY_ID", CREDENTIAL), ("AWS_SECRET_ACCESS_KEY", CREDENTIAL)]);
        let log = File::create(home.join("s3.log")).expect("a writable directory");
        let process = Process::start("s3", &command, log);
        eventually("the S3 server", || {
            http_client::request("GET", &format!("http://{s3}/"), &[])?;
            let file = format!("http://{filer}/buckets/{BUCKET}/ready");
            http_client::send("PUT", &file, &[], b"yes").filter(|it| it.status == 201)
        });
        S3Server { address: s3, tls_address, ca, _process: process }
    }
}
