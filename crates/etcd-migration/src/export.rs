//! Exports this server's data as an etcd data directory.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use etcd_apply::{Applier, Views};
use etcd_membership::{MemberId, Members};
use etcd_proto::{raftpb, walpb};
use etcd_raft::{Applied, HardState, Identity, Position, replay};
use etcd_storage::{Log, LogOptions, Storage, StorageOptions};
use etcd_wal::WalWriter;

use crate::{DataPaths, Error};

/// The directory of a temporary copy of the state, to which the rest of the log is applied.
const COPY: &str = "export.tmp";
/// The directory name of the first generation of a storage.
const FIRST_GENERATION: &str = "00000001";

/// The result of an export.
#[derive(Debug, Clone)]
pub struct Exported {
    /// The member and the cluster that the new data directory belongs to.
    pub identity: Identity,
    /// The last entry of the log, whose effects the data hold.
    pub position: Position,
    /// All members of the cluster.
    pub members: Members,
}

/// Creates an etcd 3.7 data directory in `target` from the data of a stopped member, which stay
/// unchanged. If `member` (a name or an id) is given, the directory is for that member of the same
/// cluster. Export all members from the data of the one with the most up-to-date log.
///
/// All log entries are applied, even those not known to be committed, as with
/// `--force-new-cluster`.
///
/// # Errors
/// The data are in use or corrupt, `target` is not empty, or `member` is unknown. No partial output
/// is left in `target`.
pub fn export(paths: &DataPaths, target: &Path, member: Option<&str>) -> Result<Exported, Error> {
    ensure_empty(target)?;
    if !paths.state().exists() {
        return Err(Error::data(&paths.state(), "it holds no data of this server"));
    }
    let log = Log::open(&paths.log(), &LogOptions::default())?;
    let Some(own) = Identity::load(&log)? else {
        let reason =
            "the log belongs to no member: if it was started with --wal-dir, give the same";
        return Err(Error::data(&paths.log(), reason));
    };
    let copy = paths.member().join(COPY);
    let exported = copy_state(paths, &copy).and_then(|storage| {
        let (mut applier, views) = Applier::open(storage).map_err(Error::state(&copy))?;
        let applied = replay(&log, &mut applier)?;
        let identity = identity_of(member, own, &views.cluster().members)?;
        let term = HardState::load(&log)?.term.max(applied.position.term);
        let written = write(target, identity, term, &applied, &views);
        if written.is_err() {
            // The cleanup is best effort: the original error is reported.
            let _ = fs::remove_dir_all(target);
        }
        written?;
        let members = views.cluster().members.clone();
        Ok(Exported { identity, position: applied.position, members })
    });
    fs::remove_dir_all(&copy).map_err(Error::io(&copy))?;
    exported
}

fn ensure_empty(target: &Path) -> Result<(), Error> {
    match fs::read_dir(target).map(|mut names| names.next().is_some()) {
        Ok(true) => Err(Error::data(target, "it is not empty: name a new folder")),
        Ok(false) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io(target)(error)),
    }
}

/// Copies the state with hard links. Changes to the copy do not affect the original.
fn copy_state(paths: &DataPaths, copy: &Path) -> Result<Storage, Error> {
    if copy.exists() {
        fs::remove_dir_all(copy).map_err(Error::io(copy))?;
    }
    fs::create_dir(copy).map_err(Error::io(copy))?;
    let storage = Storage::open(&paths.state(), StorageOptions::default())?;
    storage.checkpoint(&copy.join(FIRST_GENERATION))?;
    drop(storage);
    Ok(Storage::open(copy, StorageOptions::default())?)
}

fn identity_of(member: Option<&str>, own: Identity, members: &Members) -> Result<Identity, Error> {
    let Some(wanted) = member else { return Ok(own) };
    let id: Option<MemberId> = wanted.parse().ok();
    let mut found = members.iter().filter(|member| member.name == wanted || Some(member.id) == id);
    let found = found.next().map(|member| Identity { member: member.id, ..own });
    found.ok_or_else(|| {
        let names: Vec<_> = members.iter().map(|m| format!("{} ({})", m.id, m.name)).collect();
        Error::UnknownMember { wanted: wanted.to_owned(), members: names.join(", ") }
    })
}

fn write(
    target: &Path,
    identity: Identity,
    term: u64,
    applied: &Applied,
    views: &Views,
) -> Result<(), Error> {
    let paths = DataPaths { data_dir: target.to_owned(), wal_dir: None };
    let snap = paths.etcd_snap();
    fs::create_dir_all(&snap).map_err(Error::io(&snap))?;
    let database = snap.join("db");
    write_database(&database, views)?;
    let members = views.cluster().members.clone();
    let ids = |learners: bool| {
        let members = members.iter().filter(move |member| member.is_learner == learners);
        members.map(|member| member.id.0).collect::<Vec<_>>()
    };
    let conf_state =
        raftpb::ConfState { voters: ids(false), learners: ids(true), ..Default::default() };
    let Position { term: applied_term, index } = applied.position;
    let snapshot = walpb::Snapshot { index, term: applied_term, conf_state: Some(conf_state) };
    // The WAL is written last, because it marks the directory as that of an existing member.
    let metadata = walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
    let mut writer = WalWriter::create(&paths.etcd_wal(), metadata)?;
    writer.snapshot(&snapshot)?;
    writer.hard_state(&raftpb::HardState { term, vote: 0, commit: index })?;
    writer.finish()?;
    for directory in [&snap, &paths.member(), &paths.data_dir] {
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .map_err(Error::io(directory))?;
    }
    Ok(())
}

fn write_database(path: &Path, views: &Views) -> Result<(), Error> {
    let file = File::create_new(path).map_err(Error::io(path))?;
    let mut sink = BufWriter::with_capacity(1 << 20, file);
    views
        .buckets(|buckets| buckets.write(buckets.measure()?, &mut sink))
        .map_err(Error::state(path))?;
    sink.flush().map_err(Error::io(path))?;
    sink.get_ref().sync_all().map_err(Error::io(path))
}
