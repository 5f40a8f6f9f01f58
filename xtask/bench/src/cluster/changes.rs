//! Changes single members of a cluster: adds and removes them, and replaces their programs and data.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, Member, START_TIMEOUT, free_ports, spawn};
use crate::client::admin_client::AdminClient;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A learner that the cluster has accepted, and that does not run yet.
pub(crate) struct Learner {
    id: u64,
    client: SocketAddr,
    peer_url: String,
}

impl Cluster {
    /// Adds a learner to the list of members. etcd refuses that for some seconds after another change.
    pub(crate) async fn announce_learner(&self) -> Result<Learner> {
        let ports = free_ports(2)?;
        let client = SocketAddr::from((Ipv4Addr::LOCALHOST, ports[0]));
        let peer_url = format!("http://{}:{}", Ipv4Addr::LOCALHOST, ports[1]);
        let admin = AdminClient::new(self.members[0].client)?;
        let id = retry(async || admin.add_learner(&peer_url).await).await?;
        Ok(Learner { id, client, peer_url })
    }

    /// Starts the learner with the first member's other flags. Returns when it votes and serves.
    pub(crate) async fn join(&mut self, learner: Learner) -> Result<()> {
        let Learner { id, client, peer_url } = learner;
        let name = format!("m{}", self.members.len());
        let data = self.directory.path().join(&name);
        let last = self.members.last().context("the cluster is empty")?;
        let initial = format!("{},{name}={peer_url}", last.flag("initial-cluster")?);
        let own = [
            ("name", name),
            ("data-dir", data.display().to_string()),
            ("listen-client-urls", format!("http://{client}")),
            ("advertise-client-urls", format!("http://{client}")),
            ("listen-peer-urls", peer_url.clone()),
            ("initial-advertise-peer-urls", peer_url),
            ("initial-cluster", initial),
            ("initial-cluster-state", "existing".to_owned()),
        ];
        let own = own.map(|(flag, value)| (format!("--{flag}="), value));
        let mut arguments = self.members[0].arguments.clone();
        arguments.retain(|argument| !own.iter().any(|(flag, _)| argument.starts_with(flag)));
        arguments.extend(own.map(|(flag, value)| flag + &value));
        let log = self.members[0].log.clone();
        let process = spawn(Command::new(&self.program.path), &arguments, &log)?;
        self.members.push(Member { arguments, client, data, log, trace: None, process });
        let admin = AdminClient::new(self.members[0].client)?;
        retry(async || admin.promote(id).await).await?;
        self.wait_until_serving().await
    }

    /// Removes all members but the first, with their data.
    pub(crate) async fn shrink(&mut self) -> Result<()> {
        let admin = AdminClient::new(self.members[0].client)?;
        while let [_, .., last] = &self.members[..] {
            let status = AdminClient::new(last.client)?.status().await?;
            let id = status.header.context("the status has no header")?.member_id;
            retry(async || admin.remove_member(id).await).await?;
            let index = self.members.len() - 1;
            self.stop_member(index, Signal::KILL)?;
            fs::remove_dir_all(self.members.remove(index).data)?;
        }
        self.wait_until_serving().await
    }

    /// Sends the signal, and waits for the member's end.
    pub(crate) fn stop_member(&mut self, index: usize, signal: Signal) -> Result<()> {
        let process = &mut self.members[index].process;
        if process.try_wait()?.is_none() {
            kill_process(Pid::from_child(process), signal)?;
        }
        tokio::task::block_in_place(|| process.wait())?;
        Ok(())
    }

    /// Starts these stopped members with `program`, and waits until all members serve.
    pub(crate) async fn start_members(
        &mut self,
        indexes: impl IntoIterator<Item = usize>,
        program: &Path,
    ) -> Result<()> {
        for index in indexes {
            let member = &mut self.members[index];
            member.process = spawn(Command::new(program), &member.arguments, &member.log)?;
        }
        self.wait_until_serving().await
    }

    /// Sets the flag for the next start of each member, or removes it.
    pub(crate) fn set_flag(&mut self, name: &str, value: Option<&str>) {
        let flag = format!("--{name}=");
        for member in &mut self.members {
            member.arguments.retain(|argument| !argument.starts_with(&flag));
            member.arguments.extend(value.map(|value| flag.clone() + value));
        }
    }

    /// The flags with which a restore writes the data directory of the first member, as a cluster of its own.
    pub(crate) fn restore_flags(&self) -> Result<Vec<String>> {
        let flags = ["name", "data-dir", "initial-cluster", "initial-advertise-peer-urls"];
        flags
            .into_iter()
            .map(|name| Ok(format!("--{name}={}", self.members[0].flag(name)?)))
            .collect()
    }

    /// The data directory of the first member.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.members[0].data
    }

    /// A directory that is removed with the cluster.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }
}

impl Member {
    fn flag(&self, name: &str) -> Result<&str> {
        let flag = format!("--{name}=");
        let value = self.arguments.iter().find_map(|argument| argument.strip_prefix(&flag));
        value.with_context(|| format!("a member has no {flag}"))
    }
}

/// Repeats `attempt` until it succeeds, for as long as a start may take.
pub(crate) async fn retry<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}
