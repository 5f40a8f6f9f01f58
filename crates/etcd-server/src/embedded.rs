//! Members inside another program, such as a test.

use std::net::SocketAddr;
use std::path::Path;

use etcd_config::{ServerConfig, Url};
use futures_util::future::try_join_all;

use crate::server::background::Process;
use crate::server::start::{Bound, bind};
use crate::{Error, Server};

/// The default of `--memory-limit`. The machine's memory belongs to the program around the member.
const MEMORY_LIMIT_BYTES: u64 = 1 << 30;

impl Server {
    /// Starts a member in this process. Returns once it serves clients, which needs a quorum of its cluster.
    ///
    /// An advertised URL with port 0 gets the port of its first listener. `--memory-limit` is 1 GiB by default,
    /// and counts only the member's own memory. systemd is not notified.
    ///
    /// # Errors
    /// The configuration does not match the machine or the cluster, or the data cannot be used. Data that
    /// were readable before are not changed.
    pub async fn embed(config: ServerConfig) -> Result<Server, Error> {
        bind_embedded(config).await?.start(Process::Shared).await
    }

    /// Starts a new cluster in this process, on free ports of 127.0.0.1. Its members `m1`, `m2`, … get the same
    /// `flags`, and subdirectories of `directory`, which should be empty.
    ///
    /// # Errors
    /// A flag is invalid, or as [`Server::embed`].
    pub async fn embed_cluster(
        members: usize,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Vec<Server>, Error> {
        let mut bound = Vec::new();
        for number in 1..=members {
            let urls =
                ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"];
            let mut all = urls.map(|it| format!("--{it}-urls=http://127.0.0.1:0")).to_vec();
            all.push(format!("--name=m{number}"));
            all.extend(flags.iter().map(ToString::to_string));
            let config = ServerConfig::from_flags(all);
            let mut config = config.map_err(|error| Error::Configuration(error.to_string()))?;
            config.member.data_dir = directory.join(format!("m{number}"));
            bound.push(bind_embedded(config).await?);
        }
        let cluster = bound.iter().map(|it| it.config.clustering.initial_cluster.as_str());
        let cluster = cluster.collect::<Vec<_>>().join(",");
        for member in &mut bound {
            member.config.clustering.initial_cluster.clone_from(&cluster);
        }
        try_join_all(bound.into_iter().map(|member| member.start(Process::Shared))).await
    }
}

async fn bind_embedded(mut config: ServerConfig) -> Result<Bound, Error> {
    if config.limits.memory_limit == 0 {
        config.limits.memory_limit = MEMORY_LIMIT_BYTES;
    }
    let mut bound = bind(config).await?;
    let ServerConfig { member, clustering, .. } = &mut bound.config;
    for url in &mut clustering.advertise_client_urls {
        *url = with_port(url, &bound.listeners.clients.local_addresses());
    }
    let mut entries: Vec<_> = clustering.initial_cluster.split(',').map(str::to_owned).collect();
    for url in &mut clustering.initial_advertise_peer_urls {
        let given = format!("{}={url}", member.name);
        *url = with_port(url, &bound.listeners.peers.local_addresses());
        for entry in entries.iter_mut().filter(|entry| **entry == given) {
            *entry = format!("{}={url}", member.name);
        }
    }
    clustering.initial_cluster = entries.join(",");
    Ok(bound)
}

/// Replaces port 0 by that of the first listener.
fn with_port(url: &Url, listeners: &[SocketAddr]) -> Url {
    let parts = url.as_str().strip_suffix(":0").zip(listeners.first());
    let replaced = parts.and_then(|(start, it)| format!("{start}:{}", it.port()).parse().ok());
    replaced.unwrap_or_else(|| url.clone())
}
