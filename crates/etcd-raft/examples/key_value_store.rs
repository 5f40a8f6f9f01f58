//! A replicated key-value store. Each member is a process, and the members use mutual TLS.
//!
//! ```text
//! key_value_store ID URL [ID=URL …]
//! ```
//!
//! The list names all founders of a new cluster. A member that is added later has none. The working directory has
//! `ca.pem`, `ID.pem` and `ID.key`, and gets the data in `ID.data`. Standard input takes the commands
//! `put KEY VALUE`, `get KEY`, `members`, `add ID URL` and `remove ID`. The crate's README has a whole session.
#![allow(clippy::print_stdout, reason = "it is a program for people")]

use std::time::Duration;

use etcd_membership::{Change, ClusterId, Member, MemberId};
use etcd_raft::{Applied, Entry, Membership, Options, Raft, ReadError, StateMachine};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, TableId};
use etcd_transport::{DialOptions, Dialer, ListenOptions, PeerListener, SanCheck, Tls};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, etcd_raft::StateMachineError>;

const CLUSTER: ClusterId = ClusterId(1);
const KEYS: TableId = TableId::custom(0);
const TIMEOUT: Duration = Duration::from_secs(10);

/// The state machine. A command is a key, a space and a value.
struct Store(Storage);

impl StateMachine for Store {
    type Reply = ();

    fn storage(&self) -> &Storage {
        &self.0
    }

    fn apply(&mut self, entries: &[Entry], _: &Applied) -> Result<Vec<()>> {
        let mut batch = Batch::new();
        let mut replies = Vec::new();
        for proposal in entries.iter().flat_map(Entry::proposals) {
            // An error would stop every member, so no command may cause one.
            let mut parts = proposal.command.splitn(2, |byte| *byte == b' ');
            batch.put(KEYS, parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
            replies.push(());
        }
        self.0.commit(batch)?;
        Ok(replies)
    }

    /// It keeps nothing in memory that a snapshot would outdate.
    fn reload(&mut self) -> Result<()> {
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    run(&std::env::args().skip(1).collect::<Vec<_>>()).await
}

/// Runs a member until its input ends, it is removed, or it fails.
pub(crate) async fn run(arguments: &[String]) -> Result<()> {
    let [id, url, founders @ ..] = arguments else {
        return Err("usage: key_value_store ID URL [ID=URL …]".into());
    };
    let log = tracing_subscriber::fmt().with_env_filter("etcd=warn");
    log.with_writer(std::io::stderr).init();
    let (raft, storage) = start(id.parse()?, url, founders).await?;

    let (sender, mut lines) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lines().try_for_each(|it| sender.blocking_send(it))
    });
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            () = raft.removed() => None,
            error = raft.failed() => return Err(error.into()),
        };
        let Some(line) = line else { break };
        match execute(&raft, &storage, &line?).await {
            Ok(response) => println!("{response}"),
            Err(error) => println!("error: {error}"),
        }
    }
    raft.shutdown().await;
    Ok(())
}

/// A first start and a restart are the same. So is a start after the loss of the data.
pub(crate) async fn start(
    id: MemberId,
    url: &str,
    founders: &[String],
) -> Result<(Raft<()>, Storage)> {
    // With a CA, the listener takes only peers that have a certificate from it.
    let tls = Tls {
        cert_file: Some(format!("{id}.pem").into()),
        key_file: Some(format!("{id}.key").into()),
        trusted_ca_file: Some("ca.pem".into()),
        ..Tls::default()
    };
    let dialer =
        Dialer::new(DialOptions { tls: Some(tls.clone().client()?), ..Default::default() });
    let listen =
        ListenOptions { urls: vec![url.into()], tls: Some(tls.server()?), ..Default::default() };
    let listener = PeerListener::bind(listen, SanCheck::Verify)?;

    let directory = std::path::PathBuf::from(format!("{id}.data"));
    let storage = Storage::open(&directory.join("state"), StorageOptions::default())?;
    let log = Log::open(&directory.join("log"), &LogOptions::default())?;
    let mut options = Options::new(id, CLUSTER, log, &dialer);
    let mut voters = Vec::new();
    for founder in founders {
        let (id, url) = founder.split_once('=').ok_or("a founder is ID=URL")?;
        voters.push((id.parse()?, url.to_owned()));
    }
    options.bootstrap = (!voters.is_empty()).then(|| Membership::of_voters(voters));

    let raft = Raft::start_with_dialer(options, Store(storage.clone()), dialer).await?;
    raft.serve_peers(listener);
    Ok((raft, storage))
}

/// Any member takes any command.
pub(crate) async fn execute(raft: &Raft<()>, storage: &Storage, line: &str) -> Result<String> {
    let deadline = Instant::now() + TIMEOUT;
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["put", key, value] => raft.propose(format!("{key} {value}").into(), deadline).await?,
        ["get", key] => {
            catch_up(raft, deadline).await?;
            let value = storage.get(KEYS, key.as_bytes())?.ok_or("no such key")?;
            return Ok(String::from_utf8_lossy(&value).into_owned());
        }
        ["members"] => {
            catch_up(raft, deadline).await?;
            let ids: Vec<_> = raft.members().iter().map(|member| member.id.to_string()).collect();
            return Ok(ids.join(" "));
        }
        ["add", id, url] => {
            let member = Member::unstarted(id.parse()?, vec![url.into()]);
            raft.change_members(Change::Add(member), deadline).await?;
        }
        ["remove", id] => raft.change_members(Change::Remove(id.parse()?), deadline).await?,
        _ => return Err("write put KEY VALUE, get KEY, members, add ID URL or remove ID".into()),
    }
    Ok("OK".to_owned())
}

/// Waits until the local state has every acknowledged write, which makes a read linearizable.
async fn catch_up(raft: &Raft<()>, deadline: Instant) -> Result<()> {
    loop {
        match raft.wait_for_read_index(deadline).await {
            Err(ReadError::LeaderChanged) => {}
            result => return Ok(result?),
        }
    }
}
