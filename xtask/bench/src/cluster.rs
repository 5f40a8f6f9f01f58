//! A cluster of one server program on loopback, with temporary data directories.
//!
//! It does not use the clusters of etcd-tests. That crate turns on tokio's `test-util`, which would change the runtime of
//! the load, and it brings many libraries into the optimized build.

mod delay;
pub(crate) mod changes;

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::client::admin_client::AdminClient;
use crate::client::tonic_connection::TonicConnection;
use crate::client::{kv_requests, login};
use crate::copies::CopyCounter;
use crate::program::Program;
use crate::resource_usage::{Usage, resident_bytes};
use crate::syncs;

const START_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const PROXY_TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The data directories have settled when their size stays the same for this long.
const SETTLED_FOR: Duration = Duration::from_secs(5);
const SETTLE_ROUNDS_MAX: usize = 720;

/// What is counted in the members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Tracing {
    #[default]
    Off,
    /// strace logs each disk sync, which slows the syncs down.
    Syncs,
    /// A preloaded library counts large copies.
    Copies,
}

/// Whether the files of the members are in the kernel's cache at a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileCache {
    Kept,
    Evicted,
}

/// How a cluster differs from the usual one.
#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) tracing: Tracing,
    /// More flags for each member.
    pub(crate) flags: Vec<String>,
    /// The time from one member to another and back.
    pub(crate) round_trip: Option<Duration>,
    /// The client ports take TLS too, with the certificates that `flags` name.
    pub(crate) also_tls: bool,
}

/// One of the program's own proxies.
#[derive(Clone, Copy)]
pub(crate) enum Proxy {
    Grpc,
    Tcp,
}

/// Running members. They are killed and their files removed when it is dropped.
pub(crate) struct Cluster {
    members: Vec<Member>,
    program: Program,
    directory: TempDir,
    copies: Option<CopyCounter>,
    /// The index of the member that is away.
    away: Option<usize>,
    /// The CPU time of the processes that [`Cluster::kill_member`] has ended.
    killed_cpu_seconds: f64,
    proxy: Option<Child>,
    /// They delay the traffic between distant members.
    _relays: JoinSet<()>,
}

struct Member {
    arguments: Vec<String>,
    client: SocketAddr,
    data: PathBuf,
    log: PathBuf,
    /// The output file of strace.
    trace: Option<PathBuf>,
    process: Child,
}

impl Cluster {
    /// Starts `size` members in fresh directories under `scratch` and waits until each serves.
    pub(crate) async fn start(program: &Program, size: usize, scratch: &Path) -> Result<Cluster> {
        Cluster::start_with_tracing(program, size, scratch, Tracing::Off).await
    }

    /// Like [`Cluster::start`], but can count the members' syncs or copies.
    pub(crate) async fn start_with_tracing(
        program: &Program,
        size: usize,
        scratch: &Path,
        tracing: Tracing,
    ) -> Result<Cluster> {
        Cluster::start_with(program, size, scratch, Setup { tracing, ..Setup::default() }).await
    }

    /// Like [`Cluster::start`], with any setup.
    pub(crate) async fn start_with(
        program: &Program,
        size: usize,
        scratch: &Path,
        setup: Setup,
    ) -> Result<Cluster> {
        let Setup { tracing, flags, round_trip, also_tls } = setup;
        fs::create_dir_all(scratch)?;
        let directory = TempDir::with_prefix_in("bench-", scratch)?;
        let ports = free_ports(size * 3)?;
        let address = |index: usize| SocketAddr::from((Ipv4Addr::LOCALHOST, ports[index]));
        let (mut peers, mut relays) = (Vec::new(), JoinSet::new());
        for index in size..2 * size {
            let mut peer = address(index);
            if let Some(round_trip) = round_trip {
                peer = address(size + index);
                let listener = tokio::net::TcpListener::bind(peer).await?;
                relays.spawn(delay::relay(listener, address(index), round_trip / 2));
            }
            peers.push(format!("http://{peer}"));
        }
        let names = peers.iter().enumerate().map(|(index, url)| format!("m{index}={url}"));
        let initial = names.collect::<Vec<_>>().join(",");
        let copies = (tracing == Tracing::Copies).then(|| CopyCounter::create(directory.path()));
        let copies = copies.transpose()?;
        let mut members = Vec::with_capacity(size);
        for (index, peer) in peers.iter().enumerate() {
            let client = address(index);
            let (data, log) =
                (directory.path().join(format!("m{index}")), directory.path().join("log"));
            let secure = if also_tls { format!(",https://{client}") } else { String::new() };
            let mut arguments = vec![
                format!("--name=m{index}"),
                format!("--data-dir={}", data.display()),
                format!("--listen-client-urls=http://{client}{secure}"),
                format!("--advertise-client-urls=http://{client}"),
                format!("--listen-peer-urls=http://{}", address(size + index)),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster={initial}"),
                "--log-level=warn".to_owned(),
                "--quota-backend-bytes=274877906944".to_owned(),
            ];
            arguments.extend_from_slice(&flags);
            let trace = match tracing {
                Tracing::Off | Tracing::Copies => None,
                Tracing::Syncs => Some(directory.path().join(format!("m{index}.trace"))),
            };
            let process =
                spawn(command(program, trace.as_deref(), copies.as_ref()), &arguments, &log)?;
            members.push(Member { arguments, client, data, log, trace, process });
        }
        let mut cluster = Cluster {
            members,
            program: program.clone(),
            directory,
            copies,
            away: None,
            killed_cpu_seconds: 0.0,
            proxy: None,
            _relays: relays,
        };
        cluster.wait_until_serving().await?;
        Ok(cluster)
    }

    /// Stops all members with SIGTERM and restarts them. Returns the time from spawning the
    /// processes until every member has served a read.
    pub(crate) async fn restart(&mut self) -> Result<Duration> {
        (0..self.members.len()).try_for_each(|index| self.stop_member(index, Signal::TERM))?;
        self.start_again().await
    }

    /// Like [`Cluster::restart`], but with SIGKILL.
    pub(crate) async fn kill_and_start(&mut self, cache: FileCache) -> Result<Duration> {
        for member in &mut self.members {
            member.process.kill()?;
            member.process.wait()?;
            if cache == FileCache::Evicted {
                evict(&member.data)?;
            }
        }
        self.start_again().await
    }

    /// Kills one member, until [`Cluster::bring_back`].
    pub(crate) fn kill_member(&mut self, index: usize) -> Result<()> {
        let process = &mut self.members[index].process;
        self.killed_cpu_seconds += Usage::of(process.id())?.cpu_seconds;
        process.kill()?;
        process.wait()?;
        self.away = Some(index);
        Ok(())
    }

    /// Starts the member that is away, and does not wait for it.
    pub(crate) fn bring_back(&mut self) -> Result<()> {
        let index = self.away.take().context("no member is away")?;
        self.respawn(index)
    }

    fn respawn(&mut self, index: usize) -> Result<()> {
        let member = &mut self.members[index];
        let command = command(&self.program, member.trace.as_deref(), self.copies.as_ref());
        member.process = spawn(command, &member.arguments, &member.log)?;
        Ok(())
    }

    async fn start_again(&mut self) -> Result<Duration> {
        let start = Instant::now();
        (0..self.members.len()).try_for_each(|index| self.respawn(index))?;
        self.wait_until_serving().await?;
        Ok(start.elapsed())
    }

    async fn wait_until_serving(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        for index in 0..self.members.len() {
            while !is_serving(self.members[index].client).await {
                let member = &mut self.members[index];
                if let Some(status) = member.process.try_wait()? {
                    let log = fs::read_to_string(&member.log).unwrap_or_default();
                    bail!("{} ended with {status}:\n{log}", self.program.path.display());
                }
                if Instant::now() > deadline {
                    bail!(
                        "{} does not serve within {START_TIMEOUT:?}",
                        self.program.path.display()
                    );
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Restarts the members so that they also serve TLS on their client addresses, and hash passwords at
    /// the lowest cost. Returns the file of the first member's self-signed certificate.
    pub(crate) async fn enable_tls(&mut self) -> Result<PathBuf> {
        for member in &mut self.members {
            let listen =
                member.arguments.iter_mut().find(|flag| flag.starts_with("--listen-client-urls"));
            *listen.context("a member has no client URL")? +=
                &format!(",https://{}", member.client);
            member.arguments.extend(["--auto-tls", "--bcrypt-cost=4"].map(str::to_owned));
            member.process.kill()?;
            member.process.wait()?;
            member.process =
                spawn(Command::new(&self.program.path), &member.arguments, &member.log)?;
        }
        self.wait_until_serving().await?;
        Ok(self.members[0].data.join("fixtures/client/cert.pem"))
    }

    /// Starts a proxy for these members, and returns its address. Its CPU time counts as the members'.
    pub(crate) async fn start_proxy(
        &mut self,
        kind: Proxy,
        members: &[SocketAddr],
    ) -> Result<SocketAddr> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let members: Vec<_> = members.iter().map(SocketAddr::to_string).collect();
        let mut arguments = match kind {
            Proxy::Tcp => vec!["gateway".to_owned(), "start".to_owned()],
            Proxy::Grpc => vec![
                "grpc-proxy".to_owned(),
                "start".to_owned(),
                format!("--advertise-client-url={address}"),
                format!("--data-dir={}", self.directory.path().join("proxy").display()),
            ],
        };
        arguments.extend([
            format!("--endpoints={}", members.join(",")),
            format!("--listen-addr={address}"),
        ]);
        let log = self.directory.path().join("proxy.log");
        let proxy = self.proxy.insert(spawn(Command::new(&self.program.path), &arguments, &log)?);
        let deadline = Instant::now() + PROXY_TIMEOUT;
        while !is_serving(address).await {
            if proxy.try_wait()?.is_some() || Instant::now() > deadline {
                bail!("the proxy does not serve:\n{}", fs::read_to_string(&log)?);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(address)
    }

    /// Returns the members' client addresses.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.client).collect()
    }

    /// Returns the members' total resource usage so far.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let running = Usage::of_all(self.processes())?;
        Ok(Usage { cpu_seconds: running.cpu_seconds + self.killed_cpu_seconds, ..running })
    }

    /// Returns the bytes of the members' large copies, or 0 if they are not counted.
    pub(crate) fn copied_bytes(&self) -> Result<u64> {
        self.copies.as_ref().map_or(Ok(0), CopyCounter::bytes)
    }

    /// Returns the members' total number of disk syncs, or 0 without tracing.
    pub(crate) fn syncs(&self) -> Result<u64> {
        let traces = self.members.iter().filter_map(|member| member.trace.as_deref());
        traces
            .map(|trace| {
                let text = fs::read_to_string(trace);
                let text = text.with_context(|| format!("reading {}", trace.display()))?;
                Ok(syncs::count(&text))
            })
            .sum()
    }

    /// Waits for a leader and returns its process ID.
    pub(crate) async fn leader(&self) -> Result<u32> {
        Ok(self.leading_member().await?.process.id())
    }

    /// Waits for a leader and returns its client address.
    pub(crate) async fn leader_address(&self) -> Result<SocketAddr> {
        Ok(self.leading_member().await?.client)
    }

    async fn leading_member(&self) -> Result<&Member> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            for member in &self.members {
                let status = AdminClient::new(member.client)?.status().await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    return Ok(member);
                }
            }
            anyhow::ensure!(Instant::now() < deadline, "no member leads within {LEADER_TIMEOUT:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for a leader and returns the index of another member.
    pub(crate) async fn follower(&self) -> Result<usize> {
        let leader = self.leader().await?;
        let follower = self.members.iter().position(|member| member.process.id() != leader);
        follower.context("there is no follower")
    }

    /// A member that is away has 0.
    pub(crate) fn resident_bytes_of_each(&self) -> Result<Vec<u64>> {
        self.process_of_each().map(|process| process.map_or(Ok(0), resident_bytes)).collect()
    }

    /// Returns the size of each member's data directory.
    pub(crate) fn disk_bytes_of_each(&self) -> Result<Vec<u64>> {
        self.members.iter().map(|member| directory_bytes(&member.data)).collect()
    }

    /// Returns the largest resident set size of any member.
    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        Ok(self.resident_bytes_of_each()?.into_iter().max().unwrap_or(0))
    }

    /// Returns the total size of the data directories.
    pub(crate) fn disk_bytes(&self) -> Result<u64> {
        Ok(self.disk_bytes_of_each()?.into_iter().sum())
    }

    /// Waits until background work no longer changes the size of the data directories, and returns it.
    pub(crate) async fn settle(&self) -> Result<u64> {
        for _ in 0..SETTLE_ROUNDS_MAX {
            let before = self.disk_bytes()?;
            tokio::time::sleep(SETTLED_FOR).await;
            if self.disk_bytes()? == before {
                return Ok(before);
            }
        }
        bail!("the size of the data directory does not settle")
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = u32> {
        self.process_of_each().flatten().chain(self.proxy.as_ref().map(Child::id))
    }

    fn process_of_each(&self) -> impl Iterator<Item = Option<u32>> {
        let members = self.members.iter().enumerate();
        members.map(|(index, member)| (self.away != Some(index)).then(|| member.process.id()))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let members = self.members.iter_mut().map(|member| &mut member.process);
        for process in members.chain(&mut self.proxy) {
            // The process may have exited already. Dropping `directory` removes the files.
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = self.directory.path();
    }
}

async fn is_serving(address: SocketAddr) -> bool {
    let Ok(connection) = TonicConnection::open(address).await else { return false };
    let get = async |connection| {
        let request = kv_requests::get(b"ready", kv_requests::Consistency::Linearizable);
        kv_requests::kv(&connection).range(request).await
    };
    match get(connection).await {
        Err(status) if status.message().ends_with("user name is empty") => {
            let Ok(connection) = login::connect(address).await else { return false };
            get(connection).await.is_ok()
        }
        response => response.is_ok(),
    }
}

fn command(program: &Program, trace: Option<&Path>, copies: Option<&CopyCounter>) -> Command {
    match (trace, copies) {
        (Some(trace), _) => syncs::traced(&program.path, trace),
        (None, Some(copies)) => copies.preloaded(&program.path),
        (None, None) => Command::new(&program.path),
    }
}

pub(crate) fn spawn(mut command: Command, arguments: &[String], log: &Path) -> Result<Child> {
    let log = File::options().create(true).append(true).open(log)?;
    command
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("starting {}", command.get_program().display()))
}

/// Returns `count` distinct unused loopback ports.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>> {
    let listeners: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
        .collect::<Result<_, _>>()?;
    Ok(listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.port()))
        .collect::<Result<_, std::io::Error>>()?)
}

/// Drops the contents of all files under `path` from the kernel's cache.
pub(crate) fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    // A data directory may hold a dangling link.
    if !path.is_file() {
        return Ok(());
    }
    let file = File::open(path)?;
    // Dirty pages would stay.
    file.sync_data()?;
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

fn directory_bytes(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        // A file or a directory may be deleted while its parent is listed.
        let entry = entry?;
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => {
                bytes += directory_bytes(&entry.path()).unwrap_or(0);
            }
            Ok(metadata) => bytes += metadata.len(),
            Err(_) => {}
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_directory_with_a_dangling_link_is_evicted() {
        let directory = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink("nowhere", directory.path().join("snap")).expect("a link");
        super::evict(directory.path()).expect("the link is skipped");
    }
}
