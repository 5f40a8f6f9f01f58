//! Runs `tests/go/3.7/relay`, which sends the light client's requests on through etcd's Go client.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/go/3.7");

/// The running relay. It is killed when this is dropped.
pub(crate) struct GoClient {
    /// Where the relay takes the requests for each member.
    pub(crate) addresses: Vec<SocketAddr>,
    process: Child,
}

impl GoClient {
    /// Builds the relay in the directory `scratch`, unless it is up to date, and starts it.
    pub(crate) async fn start(members: &[SocketAddr], scratch: &Path) -> Result<GoClient> {
        let program = std::path::absolute(scratch.join("relay"))?;
        let mut build = Command::new("go");
        build.args(["-C", MODULE, "build", "-buildvcs=false", "-o"]).arg(&program).arg("./relay");
        let built = build.output().await.context("running Go, which --go-client needs")?;
        let errors = String::from_utf8_lossy(&built.stderr);
        ensure!(built.status.success(), "the Go client cannot be built: {errors}");

        let mut relay = Command::new(program);
        relay.args(members.iter().map(SocketAddr::to_string));
        let mut process =
            relay.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let output = process.stdout.take().expect("the output is a pipe");
        let line = BufReader::new(output).lines().next_line().await?;
        let line = line.context("the Go client has ended")?;
        let addresses = line.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        Ok(GoClient { addresses, process })
    }

    pub(crate) fn process_id(&self) -> Option<u32> {
        self.process.id()
    }
}
