//! Prints a log as text: `contents DIRECTORY`, where the directory is `member/wal` of a stopped
//! etcd.

use std::path::Path;

use anyhow::Context as _;
use etcd_wal::Wal;

#[allow(clippy::print_stdout, reason = "it is what the example is for")]
fn main() -> anyhow::Result<()> {
    let directory = std::env::args().nth(1).context("usage: contents DIRECTORY")?;
    let wal = Wal::open(Path::new(&directory))?;
    let (metadata, state) = (wal.metadata(), wal.hard_state());
    println!("member {:x} of cluster {:x}", metadata.node_id, metadata.cluster_id);
    println!("state: term {}, vote {:x}, commit {}", state.term, state.vote, state.commit);
    for snapshot in wal.snapshots() {
        println!("snapshot {} of term {}", snapshot.index, snapshot.term);
    }
    let snapshot = wal.snapshots().last().context("the log has no valid snapshot")?;
    let log = wal.log_after(snapshot)?;
    for index in log.indexes() {
        let entry = log.read(index)?;
        let (kind, data) = (entry.r#type, entry.data.escape_ascii());
        println!("entry {index} of term {}, type {kind}: {data}", entry.term);
    }
    if let Some(torn) = wal.torn_tail() {
        println!("torn at offset {} of {}", torn.offset, torn.file.display());
    }
    Ok(())
}
