//! Many clients of one member resume their watches at once.

use std::sync::Arc;

use anyhow::Result;

use super::stage::{Stage, own_keys, settle};
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::Setup;
use crate::figures::Figures;
use crate::load::crowd;
use crate::load::history::History;

/// The keys that change in a shared prefix that is quiet.
const FEW_KEYS: u64 = 5;

/// What the clients watch.
#[derive(Clone, Copy)]
pub(super) enum Prefix {
    /// A small, quiet prefix for each.
    Own,
    /// One quiet prefix, with half as many keys as the history has revisions.
    Medium,
    /// One quiet prefix, with twice as many.
    Large,
    /// The large prefix, with a hundredth of the history, all of which lies in it.
    Busy,
}

pub(super) async fn run(stage: Stage<'_>, prefix: Prefix) -> Result<Figures> {
    let mut cluster = stage.start(1, Setup::default()).await?;
    let shared = async |keys: u64, changed: u64, between| {
        stage.fill(&cluster, keys).await?;
        let watched = (0..changed).map(|index| index * keys / changed);
        let (address, bytes) = (cluster.addresses()[0], stage.config.value_bytes);
        anyhow::Ok((History::write(address, watched, between, bytes).await?, Some(keys)))
    };
    let revisions = stage.revisions();
    let (history, shared_keys) = match prefix {
        Prefix::Own => (stage.quiet_history(&cluster).await?, None),
        Prefix::Medium => shared(revisions / 2, FEW_KEYS, revisions).await?,
        Prefix::Large => shared(revisions * 2, FEW_KEYS, revisions).await?,
        Prefix::Busy => shared(revisions * 2, revisions / 200, 0).await?,
    };
    let (history, address) = (Arc::new(history), stage.open(&mut cluster).await?[0]);
    let connections = Arc::new(TonicConnection::open_many(&[address], stage.config.clients).await?);
    settle(&cluster).await?;
    let job = move |client: usize| {
        let (history, connection) = (history.clone(), connections[client].clone());
        let keys = shared_keys.map_or(own_keys(client), |keys| 0..keys);
        async move { history.resume(&connection, keys).await }
    };
    crowd::measure(&cluster, stage.config.clients, job).await
}
