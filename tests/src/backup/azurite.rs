//! Azurite, Microsoft's emulator of Azure's blob storage, on loopback.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Archive;
use super::s3_server::BUCKET;
use crate::tier::Tier;
use crate::wait::eventually;
use crate::{Process, golang, ports};

const ACCOUNT: &str = "tests";
/// `etcd-tests` in base64.
const KEY: &str = "ZXRjZC10ZXN0cw==";
/// Creates a container with a signed request.
const CREATE: &str = r"
const [address, account, key, container] = process.argv.slice(1);
const headers = {'x-ms-date': new Date().toUTCString(), 'x-ms-version': '2021-08-06'};
const signed = ['PUT' + '\n'.repeat(11), ...Object.entries(headers).map(it => it.join(':')),
  `/${account}/${account}/${container}`, 'restype:container'].join('\n');
const signature = require('crypto').createHmac('sha256', Buffer.from(key, 'base64')).update(signed).digest('base64');
headers.authorization = `SharedKey ${account}:${signature}`;
fetch(`http://${address}/${account}/${container}?restype=container`, {method: 'PUT', headers})
  .then(response => process.exit(response.ok ? 0 : 1));
";

/// A server with one container. It is killed when it is dropped.
pub struct Azurite {
    /// Where it listens.
    pub address: SocketAddr,
    _process: Process,
}

impl Azurite {
    /// Installs it with npm into the target directory. `None` without npm.
    pub fn install() -> Option<PathBuf> {
        Tier::Full.require("Azurite");
        let prefix = golang::target_folder().join("azurite");
        let program = prefix.join("node_modules/.bin/azurite-blob");
        if !program.exists() {
            let mut install = Command::new("npm");
            let output =
                install.args(["install", "azurite@3.38.0", "--prefix"]).arg(prefix).output();
            let output = output.ok()?;
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        Some(program)
    }

    /// Starts a server that keeps its data in memory, and its log in `home`.
    pub fn start(home: &Path) -> Azurite {
        let address = SocketAddr::from(([127, 0, 0, 1], ports::free()));
        let mut command = Command::new(Azurite::install().expect("npm"));
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &address.port().to_string()]);
        command.args(["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck"]);
        command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}"));
        let log = File::create(home.join("azurite.log")).expect("a writable directory");
        let process = Process::start("azurite", &command, log);
        let mut create = Command::new("node");
        create.args(["--eval", CREATE, &address.to_string(), ACCOUNT, KEY, BUCKET]);
        eventually("a container", || create.output().ok().filter(|it| it.status.success()));
        Azurite { address, _process: process }
    }

    /// An archive in its container.
    pub fn archive(&self) -> Archive {
        Archive::at(format!("az://{BUCKET}/prod"))
            .with("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT)
            .with("AZURE_STORAGE_ACCOUNT_KEY", KEY)
            .with("AZURE_STORAGE_ENDPOINT", &format!("http://{}/{ACCOUNT}", self.address))
            .with("AZURE_ALLOW_HTTP", "true")
    }
}
