//! Uses six crates together: it runs a member, and then reads the member's files.
//!
//! `cargo xtask compatibility` builds it in another workspace, as a user of the crates would.

use std::time::Duration;

use etcd_config::ServerConfig;
use etcd_membership::InitialCluster;
use etcd_raft::{Applied, Identity};
use etcd_server::Server;
use etcd_storage::{Log, LogOptions, Storage, StorageOptions};
use etcd_transport::{DialOptions, Dialer};

#[tokio::main]
#[expect(clippy::print_stdout, reason = "it is a program for people")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let urls = ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"];
    let mut flags = urls.map(|name| format!("--{name}-urls=http://127.0.0.1:0")).to_vec();
    flags.extend(["--name=one".to_owned(), format!("--data-dir={}", data.path().display())]);
    let member = Server::embed(ServerConfig::from_flags(flags)?).await?;

    let dialer = Dialer::new(DialOptions::default());
    let health = dialer.get(&member.client_urls()[0], "/health", Duration::from_secs(60)).await?;
    assert!(health.status().is_success());
    let cluster = InitialCluster::parse(&format!("one={}", member.peer_urls()[0]))?;
    member.stop().await;

    let log = Log::open(&data.path().join("member/log"), &LogOptions::default())?;
    let identity = Identity::load(&log)?.ok_or("the log belongs to no member")?;
    assert!(cluster.members("etcd-cluster")?.get(identity.member).is_some());
    let state = Storage::open(&data.path().join("member/state"), StorageOptions::default())?;
    let applied = Applied::load(&state)?.position;
    println!("member {} has applied {applied}", identity.member);
    Ok(())
}
