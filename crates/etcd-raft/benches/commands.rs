//! Times the commands of the example, on three members in this process. `tests/go/raft` does the same with hashicorp/raft.
#![allow(clippy::print_stdout, reason = "it is a program for people")]

#[expect(dead_code, reason = "its `main` reads commands one by one")]
#[path = "../examples/key_value_store.rs"]
mod key_value_store;

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use etcd_membership::MemberId;
use etcd_raft::{Raft, StateMachineError as Error};
use etcd_storage::Storage;
use etcd_test_certificates::Authority;
use futures_util::future::try_join_all;
use key_value_store::execute;
use tokio::task::JoinSet;

const DURATION: Duration = Duration::from_secs(2);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let directory = tempfile::tempdir()?;
    std::env::set_current_dir(&directory)?;
    let members = start().await?;
    execute(&members[0].0, &members[0].1, "put first command").await?;
    let leader = members[0].0.status().leader.ok_or("there is no leader")?;
    let (raft, storage) = &members[leader.0 as usize - 1];
    for bytes in [256, 2560] {
        for clients in [1, 24, 1000] {
            let (begin, mut tasks) = (Instant::now(), JoinSet::new());
            for client in 0..clients {
                tasks.spawn(put(raft.clone(), storage.clone(), client, bytes, begin + DURATION));
            }
            let commands = tasks.join_all().await.into_iter().sum::<Result<u32, Error>>()?;
            let rate = f64::from(commands) / begin.elapsed().as_secs_f64();
            println!("{bytes} bytes, {clients} clients: {rate:.0} commands a second");
        }
    }
    for (raft, _) in members {
        raft.shutdown().await;
    }
    Ok(())
}

async fn start() -> Result<Vec<(Raft<()>, Storage)>, Error> {
    let authority = Authority::new(".".as_ref(), "ca");
    let (mut listeners, mut urls) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let identity = authority.issue(&format!("member-{id}"), &["127.0.0.1"]);
        fs::rename(identity.certificate, format!("{id}.pem"))?;
        fs::rename(identity.key, format!("{id}.key"))?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        urls.push((MemberId(id), format!("https://{}", listener.local_addr()?)));
        listeners.push(listener);
    }
    drop(listeners);
    let founders: Vec<_> = urls.iter().map(|(id, url)| format!("{id}={url}")).collect();
    try_join_all(urls.iter().map(|(id, url)| key_value_store::start(*id, url, &founders))).await
}

/// Rewrites one key until `end`, and returns the number of its commands.
async fn put(
    raft: Raft<()>,
    storage: Storage,
    client: u32,
    bytes: usize,
    end: Instant,
) -> Result<u32, Error> {
    let (mut commands, mut value) = (0, String::new());
    while Instant::now() < end || commands == 0 {
        commands += 1;
        value = commands.to_string() + &"v".repeat(bytes - 8);
        execute(&raft, &storage, &format!("put {client} {value}")).await?;
    }
    match execute(&raft, &storage, &format!("get {client}")).await? == value {
        true => Ok(commands),
        false => Err("the last value is missing".into()),
    }
}
